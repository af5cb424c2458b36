<?php

// The pages of shops.mjs on PHP's own sessions. `session.ini` and `session.php` are written from the manual.

require __DIR__ . '/session.php';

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
