<?php

/**
 * The sessions of an ordinary Laravel app with SESSION_DRIVER=redis. Only its page "Your devices" knows of Sojourn.
 *
 *     REDIS_URL=redis://127.0.0.1:7401 PHP_CLI_SERVER_WORKERS=4 php -S 127.0.0.1:8000 index.php
 */

use Illuminate\Auth\GenericUser;
use Illuminate\Auth\SessionGuard;
use Illuminate\Cache\CacheServiceProvider;
use Illuminate\Config\Repository;
use Illuminate\Container\Container;
use Illuminate\Contracts\Auth\Authenticatable;
use Illuminate\Contracts\Auth\UserProvider;
use Illuminate\Http\JsonResponse;
use Illuminate\Http\RedirectResponse;
use Illuminate\Http\Request;
use Illuminate\Http\Response;
use Illuminate\Redis\RedisServiceProvider;
use Illuminate\Session\Middleware\StartSession;
use Illuminate\Session\SessionManager;
use Illuminate\Session\SessionServiceProvider;

foreach (['Auth', 'Cache', 'Config', 'Container', 'Http', 'Redis', 'Session'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

// What a new application has in `config`, as far as sessions go.
$app = new Container();
$app->instance('config', new Repository([
    'cache' => ['prefix' => 'laravel_cache', 'stores' => ['redis' => ['driver' => 'redis']]],
    'database' => ['redis' => [
        'client' => 'phpredis',
        'options' => ['prefix' => 'laravel_database_'],
        'default' => ['url' => getenv('REDIS_URL') ?: 'redis://127.0.0.1:7401', 'database' => 0, 'read_timeout' => 10],
    ]],
    'session' => [
        'driver' => 'redis',
        'lifetime' => 120,
        'expire_on_close' => false,
        'lottery' => [2, 100],
        'cookie' => 'laravel_session',
        'path' => '/',
        'domain' => null,
        'same_site' => 'lax',
    ],
]));
foreach ([RedisServiceProvider::class, CacheServiceProvider::class, SessionServiceProvider::class] as $provider) {
    (new $provider($app))->register();
}
$app->alias('session', SessionManager::class);

/** The example has no database and no passwords: every name is a user. */
class AnyUser implements UserProvider
{
    public function retrieveById($identifier): GenericUser
    {
        return new GenericUser(['id' => $identifier]);
    }

    public function retrieveByToken($identifier, $token): void {}

    public function updateRememberToken(Authenticatable $user, $token): void {}

    public function retrieveByCredentials(array $credentials): void {}

    public function validateCredentials(Authenticatable $user, array $credentials): bool
    {
        return false;
    }
}

/** What `Auth::guard('web')` is in a full application. */
function guard(Request $request): SessionGuard
{
    return new SessionGuard('web', new AnyUser(), $request->session(), $request);
}

function visit(Request $request): array
{
    $session = $request->session();
    return [
        'views' => $session->increment('views'),
        'user' => guard($request)->id(),
        'message' => $session->get('message'),
    ];
}

function login(Request $request, string $user): array
{
    guard($request)->loginUsingId($user);
    $request->session()->put('browser', substr($request->userAgent() ?? '', 0, 120));
    $request->session()->flash('message', "Welcome, $user!");
    return ['user' => $user];
}

function logout(Request $request): array
{
    $request->session()->invalidate();
    return ['user' => null];
}

/** phpredis returns a map as a list of names and values. */
function pairs(array $list): array
{
    return array_column(array_chunk($list, 2), 1, 0);
}

function devices(Request $request): Response|RedirectResponse
{
    [$session, $user] = [$request->session(), guard($request)->id()];
    if ($user === null) {
        return new RedirectResponse('/');
    }
    $store = $session->getHandler()->getCache()->getStore();
    $redis = $store->connection()->client();
    $key = $redis->_prefix($store->getPrefix() . $session->getId());
    // phpredis reports some errors only by returning false.
    $send = fn (...$words) => ($reply = $redis->rawCommand(...$words)) !== false ? $reply : throw new RedisException($redis->getLastError());
    if (!$request->isMethod('post')) {
        $devices = array_map('pairs', $send('SOJOURN.SESSIONS', $user, 'CURRENT', $key));
        ob_start();
        require __DIR__ . '/devices.php';
        return new Response(ob_get_clean());
    }
    if (!hash_equals($session->token(), (string) $request->post('_token'))) {
        return new Response('This form has expired.', 419);
    }
    match ($end = (string) $request->post('end')) {
        'all' => $send('SOJOURN.REVOKE', $user),
        'others' => $send('SOJOURN.LOGOUT', $user, 'EXCEPT', $key),
        default => $send('SOJOURN.LOGOUT', $user, 'HANDLE', $end),
    };
    return new RedirectResponse('/devices');
}

$answer = fn (Request $request) => match ($request->segment(1)) {
    null => new JsonResponse(visit($request)),
    'login' => new JsonResponse(login($request, $request->segment(2, 'somebody'))),
    'logout' => new JsonResponse(logout($request)),
    'devices' => devices($request),
    default => new JsonResponse(['error' => 'there is no such page'], 404),
};
$app->make(StartSession::class)->handle(Request::capture(), $answer)->send();
