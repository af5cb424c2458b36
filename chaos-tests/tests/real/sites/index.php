<?php
// PHP's own sessions in phpredis, with session locking.

ini_set('session.save_handler', 'redis');
ini_set('session.save_path', str_replace('redis://', 'tcp://', getenv('REDIS_URL')) . '?persistent=1');
ini_set('session.use_strict_mode', '1');
ini_set('redis.session.locking_enabled', '1');
ini_set('redis.session.lock_expire', '30');

// PHP only warns if it cannot lock, read or save a session.
set_error_handler(fn ($level, $message) => throw new ErrorException($message));

session_start();
if ($_SERVER['REQUEST_URI'] === '/login') {
    session_regenerate_id(true);
    $_SESSION['user'] = json_decode(file_get_contents('php://input'))->user;
}
$user = $_SESSION['user'] ?? null;
if ($_SERVER['REQUEST_URI'] === '/logout') {
    session_destroy();
} else {
    session_write_close();
}
echo json_encode(['user' => $user]);
