<?php

['host' => $host, 'port' => $port, 'path' => $path] = parse_url(getenv('REDIS_URL'));
$database = (int) substr($path, 1);
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://$host:$port?database=$database&read_timeout=10");
ini_set('redis.session.locking_enabled', getenv('LOCKING') ?: '0');
// PHP only warns of a failed read or save.
set_error_handler(fn (int $level, string $message) => throw new ErrorException($message));
session_start();

[, $page, $name] = explode('/', $_SERVER['REQUEST_URI'] . '/');
[$user, $key, $body] = [$_SESSION['user_id'] ?? null, 'PHPREDIS_SESSION:' . session_id(), ''];
if ($page === 'login') {
    session_regenerate_id(true);
    $_SESSION['user_id'] = $name;
} elseif ($page === 'logout') {
    session_destroy();
} elseif ($page === 'devices') {
    $redis = new Redis();
    $redis->connect($host, $port);
    $redis->select($database);
    $reply = $redis->rawCommand(...match ($end = $_POST['end'] ?? null) {
        null => ['SOJOURN.SESSIONS', $user, 'CURRENT', $key],
        'all' => ['SOJOURN.REVOKE', $user],
        'others' => ['SOJOURN.LOGOUT', $user, 'EXCEPT', $key],
        default => ['SOJOURN.LOGOUT', $user, 'HANDLE', $end],
    });
    foreach ($end === null ? $reply : [] as $entry) {
        $device = array_column(array_chunk($entry, 2), 1, 0);
        $body .= "<li>region $device[region] " . ($device['current'] ? 'This device' : $device['handle']);
    }
    session_abort();
} else {
    $_SESSION['views'] = ($_SESSION['views'] ?? 0) + 1;
    $body = json_encode(['user' => $user, 'views' => $_SESSION['views']]);
}
session_write_close();
echo $body;
