<?php
// Writes and reads KEYS sessions with the cluster client of phpredis.
$client = new RedisCluster(null, ['127.0.0.1:' . getenv('PORT')]);
$found = 0;
for ($key = 0; $key < getenv('KEYS'); $key++) {
    $client->set("phpredis:$key", 'apples');
    $found += $client->get("phpredis:$key") === 'apples';
}
echo $found, "\n";
