"""Reads the settings. Keys and values follow the cache that Django's own backend would use, so that both share their sessions."""

import functools
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from django.conf import settings
from django.contrib.auth import SESSION_KEY
from django.contrib.sessions.backends.base import VALID_KEY_CHARS
from django.contrib.sessions.backends.cache import KEY_PREFIX
from django.core.cache.backends.base import BaseCache
from django.core.cache.backends.redis import RedisSerializer
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed
from django.dispatch import receiver
from django.utils.crypto import get_random_string
from django.utils.module_loading import import_string

from ..cluster import DEFAULT_TIMEOUT_S, logger
from ..codec import Codec, Fields
from ..node import Node
from ..server import ServerBackend
from ..store import Store, connect

SHARED_CACHE = "CACHES[{!r}] uses the namespace of the sessions, so clearing that cache logs every user out."
SHARED_CACHE_FIX = "Give its LOCATION another database number, such as redis://host:7401/1, or remove the cache."


@functools.cache
def configured_store() -> Store:
    try:
        backend = connect(getattr(settings, "SOJOURN_NODES", ()), getattr(settings, "SOJOURN_TIMEOUT", DEFAULT_TIMEOUT_S))
    except ValueError as error:
        raise ImproperlyConfigured(error) from None
    if isinstance(backend, ServerBackend):
        # Application servers run no system checks.
        for alias, cache in redis_caches():
            if any(cache.has_same_target(node) for node in backend.cluster.nodes):
                logger.warning("%s %s", SHARED_CACHE.format(alias), SHARED_CACHE_FIX)
    prefix, make_key = getattr(settings, "SOJOURN_KEY_PREFIX", None), BaseCache(_session_cache()).make_key
    return Store(
        backend=backend,
        codec=_codec(),
        key_of=lambda session_id: make_key(KEY_PREFIX + session_id) if prefix is None else prefix + session_id,
        new_id=lambda: get_random_string(32, VALID_KEY_CHARS),
        lifetime=lambda _fields: settings.SESSION_COOKIE_AGE,
        user_field=getattr(settings, "SOJOURN_USER_FIELD", SESSION_KEY),
        is_only_backend=getattr(settings, "SOJOURN_ONLY_BACKEND", False),
    )


def custom_serializer() -> Any:
    return getattr(settings, "SOJOURN_SERIALIZER", None) or _session_cache().get("OPTIONS", {}).get("serializer")


def redis_caches() -> Iterator[tuple[str, Node]]:
    """The primary server of each Redis cache, except one that is only meant for sessions."""
    for alias, cache in settings.CACHES.items():
        if "redis" not in str(cache.get("BACKEND")).lower() or alias == settings.SESSION_CACHE_ALIAS != "default":
            continue
        location: Any = cache.get("LOCATION", "")
        options: Any = cache.get("OPTIONS", {})
        login = {name.lower(): value for name, value in options.items() if re.fullmatch("db|username|password|ssl_.*", name.lower())}
        with suppress(ValueError, IndexError):
            yield alias, Node((re.split("[;,]", location) if isinstance(location, str) else location)[0], {"port": 6379, **login})


def _session_cache() -> dict[str, Any]:
    return dict(settings.CACHES.get(settings.SESSION_CACHE_ALIAS, {}))


def _codec() -> Codec:
    serializer = custom_serializer() or RedisSerializer
    try:
        serializer = import_string(serializer) if isinstance(serializer, str) else serializer
    except ImportError as error:
        raise ImproperlyConfigured(f"cannot import the session serializer ({error}); correct SOJOURN_SERIALIZER") from error
    serializer = serializer() if callable(serializer) else serializer

    def dumps(fields: Fields) -> bytes:
        value: str | bytes = serializer.dumps(fields)
        return value.encode() if isinstance(value, str) else value

    return Codec(dumps, serializer.loads)


@receiver(setting_changed)
def _reload(setting: str, **_: Any) -> None:
    if setting.startswith("SOJOURN_") or setting in ("CACHES", "SESSION_CACHE_ALIAS"):
        configured_store.cache_clear()
