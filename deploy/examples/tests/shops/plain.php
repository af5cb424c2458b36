<?php

// The pages of shops.mjs on PHP's own sessions. `session.ini` is written from the manual.

// PHP only warns of a failed read or save.
set_error_handler(fn (int $level, string $message) => throw new ErrorException($message));
session_start();

[, $page, $argument] = explode('/', $_SERVER['REQUEST_URI'] . '/');
if ($page === 'login') {
    session_regenerate_id(true);
    $_SESSION['user_id'] = $argument;
} elseif ($page === 'cart') {
    $_SESSION['cart'][] = $argument;
}
$body = json_encode(['user' => $_SESSION['user_id'] ?? null, 'cart' => $_SESSION['cart'] ?? []]);
session_write_close();
echo $body;
