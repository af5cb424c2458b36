<?php

// The pages of shops.mjs on Laravel's session components, over phpredis.

use Illuminate\Auth\SessionGuard;
use Illuminate\Cache\CacheServiceProvider;
use Illuminate\Cache\PhpRedisLock;
use Illuminate\Config\Repository;
use Illuminate\Container\Container;
use Illuminate\Http\JsonResponse;
use Illuminate\Http\Request;
use Illuminate\Redis\RedisServiceProvider;
use Illuminate\Session\Middleware\StartSession;
use Illuminate\Session\SessionManager;
use Illuminate\Session\SessionServiceProvider;

foreach (['Cache', 'Config', 'Container', 'Http', 'Redis', 'Session'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

const SAVE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('set', KEYS[2], ARGV[2], 'EX', 3600) end";

$app = new Container();
$app->instance('config', new Repository([
    'cache' => ['prefix' => 'laravel_cache', 'stores' => ['redis' => ['driver' => 'redis']]],
    'database' => ['redis' => ['client' => 'phpredis', 'default' => ['url' => getenv('REDIS_URL'), 'read_timeout' => getenv('READ_TIMEOUT')]]],
    'session' => [
        'driver' => getenv('SESSION_DRIVER'),
        'lifetime' => 120,
        'expire_on_close' => false,
        'lottery' => [2, 100],
        'cookie' => 'laravel_session',
        'path' => '/',
        'domain' => null,
    ],
]));
foreach ([RedisServiceProvider::class, CacheServiceProvider::class, SessionServiceProvider::class] as $provider) {
    (new $provider($app))->register();
}
$app->alias('session', SessionManager::class);

$app->make(StartSession::class)->handle(Request::capture(), function (Request $request) use ($app) {
    [$session, $redis, $argument] = [$request->session(), $app['redis']->connection(), $request->segment(2)];
    $login = 'login_web_' . sha1(SessionGuard::class);
    $user = $session->get($login);
    [$lock, $key] = ['{' . $user . '}lock', '{' . $user . '}orders'];
    $orders = fn () => json_decode($redis->get($key) ?? '[]');
    switch ($request->segment(1)) {
        case 'login':
            $session->put($login, $argument);
            $session->migrate(true);
            return new JsonResponse(['user' => $argument]);
        case 'cart':
            $session->push('cart', $argument);
            return new JsonResponse(['user' => $user]);
        case 'orders':
            $save = fn () => $redis->eval(SAVE, 2, $lock, $key, $argument, json_encode([...$orders(), $argument]));
            $isSaved = (new PhpRedisLock($redis, $lock, 20, $argument))->get($save);
            return new JsonResponse(['user' => $user], $isSaved ? 200 : 409);
        default:
            return new JsonResponse(['user' => $user, 'cart' => $session->get('cart', []), 'orders' => $orders()]);
    }
})->send();
