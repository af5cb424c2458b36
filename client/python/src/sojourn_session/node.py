"""The connections to one node. They never resend a command: only the caller knows when that is safe."""

import os
import time
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

import redis
from redis.connection import DefaultParser, parse_url

from .errors import NodeError, RefusedError

Command = Sequence[str | bytes | int]

DEFAULT_PORT = 7401
#: A node that does not accept a connection or answer a PING in this time is down.
NODE_TIMEOUT_S = 2.0
#: How long a command waits for its reply between two PINGs.
PING_INTERVAL_S = 1.0
IDLE_CONNECTIONS_MAX = 64


class _Parser(DefaultParser):  # type: ignore[misc,valid-type]
    @classmethod
    def parse_error(cls, response: str) -> redis.ResponseError:
        """Keeps the error's code, which redis-py removes or not depending on its version."""
        return redis.ResponseError(response)


class Node:
    """Lends each command a connection of its own. It uses no locks, so it works in a forked child."""

    def __init__(self, url: str, defaults: Mapping[str, Any] | None = None) -> None:
        self._options = _parse(url, defaults or {})
        self.address = f"{self._options['host']}:{self._options['port']}"
        #: Other nodes are preferred until this time of the monotonic clock.
        self.avoid_until = 0.0
        self._idle: deque[redis.Connection] = deque()
        self._pid = os.getpid()
        try:
            self._new_connection()
        except (TypeError, redis.RedisError) as error:
            raise ValueError(f"the URL of {self.address} has an invalid option ({error}); see redis-py's from_url") from None

    def has_same_target(self, other: "Node") -> bool:
        """Whether both URLs name the same address, database and user."""
        return all((self._options.get(name) or None) == (other._options.get(name) or None) for name in ("host", "port", "db", "username"))

    def send(self, command: Command, deadline: float) -> Any:
        """Returns the reply, or raises `RefusedError` or `NodeError`."""
        connection = self._borrow()
        was_sent = is_reusable = False
        try:
            connection.connect()
            was_sent = True
            connection.send_command(*command)
            self._await_reply(connection, deadline)
            reply = connection.read_response()
            is_reusable = True
            return reply
        except redis.ResponseError as error:
            is_reusable = was_sent
            raise RefusedError(str(error)) from None
        except (redis.RedisError, OSError) as error:
            # If the node is frozen, each of its idle connections would hold up one more command.
            self.close()
            raise NodeError(f"{self.address}: {error}", was_sent=was_sent) from error
        finally:
            if is_reusable and len(self._idle) < IDLE_CONNECTIONS_MAX:
                self._idle.append(connection)
            else:
                # Hanging up also tells the node to drop the command.
                connection.disconnect()

    def close(self) -> None:
        """Closes the idle connections. In a forked child, redis-py leaves the parent's ends open."""
        with suppress(IndexError):
            while True:
                self._idle.pop().disconnect()

    def _borrow(self) -> redis.Connection:
        if self._pid != os.getpid():
            self.close()
            self._pid = os.getpid()
        try:
            connection = self._idle.pop()
        except IndexError:
            return self._new_connection()
        # A load balancer may have closed it. That should neither count against the node nor leave a write in doubt.
        with suppress(redis.RedisError, OSError):
            if not connection.can_read(timeout=0):
                return connection
        connection.disconnect()
        return connection

    def _new_connection(self) -> redis.Connection:
        options = dict(self._options)
        connection: redis.Connection = options.pop("connection_class", redis.Connection)(**options)
        return connection

    def _await_reply(self, connection: redis.Connection, deadline: float) -> None:
        """A slow reply says nothing about the node, which may be waiting for another region. So a PING decides."""
        while not connection.can_read(timeout=max(min(PING_INTERVAL_S, deadline - time.monotonic()), 0.001)):
            if time.monotonic() >= deadline:
                raise redis.TimeoutError("no reply in time")
            try:
                self._ping()
            except (redis.RedisError, OSError):
                if not connection.can_read(timeout=0):
                    raise

    def _ping(self) -> None:
        connection = self._borrow()
        try:
            connection.send_command("PING")
            connection.read_response()
        except redis.ResponseError:
            # A node that enforces a limit is up.
            connection.disconnect()
        else:
            self._idle.append(connection)


def _parse(url: str, defaults: Mapping[str, Any]) -> dict[str, Any]:
    # The messages leave out the URL, which may contain a password.
    parts = urlsplit(url)
    if parts.scheme not in ("redis", "rediss") or not parts.hostname:
        raise ValueError("a node's URL must look like redis://host:7401 or rediss://user:password@host:7401")
    if parts.path.strip("/") and not parts.path.strip("/").isdigit():
        raise ValueError("the path of a node's URL must be a database number; select a namespace by name as redis://NAME:PASSWORD@host")
    options = {"port": DEFAULT_PORT, "socket_timeout": NODE_TIMEOUT_S, "socket_connect_timeout": NODE_TIMEOUT_S, **defaults}
    if parts.scheme == "rediss" and "ssl_cert_reqs" not in parts.query:
        # Before version 6, redis-py accepts a certificate for any host.
        options["ssl_check_hostname"] = True
    return {**options, **parse_url(url), "protocol": 2, "decode_responses": False, "parser_class": _Parser}
