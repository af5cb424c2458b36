"""Writes and reads KEYS sessions with the cluster client of redis-py."""

import os

import redis

client = redis.RedisCluster("127.0.0.1", int(os.environ["PORT"]))
found = 0
for key in range(int(os.environ["KEYS"])):
    client.set(f"redis-py:{key}", "apples")
    found += client.get(f"redis-py:{key}") == b"apples"
print(found)
