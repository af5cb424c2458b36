"""The system checks."""

from typing import Any

from django.conf import settings
from django.core.checks import ERROR, WARNING, CheckMessage
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string

from ..diagnosis import Problem, diagnose, namespace_of
from ..node import Node
from ..server import ServerBackend
from .conf import SHARED_CACHE, SHARED_CACHE_FIX, configured_store, custom_serializer, redis_caches
from .engine import SessionStore


def check_sessions(**_: Any) -> list[CheckMessage]:
    return [
        CheckMessage(ERROR if problem.code.startswith("E") else WARNING, problem.message, problem.fix, id=f"sojourn.{problem.code}")
        for problem in _problems()
    ]


def _problems() -> list[Problem]:
    if not _is_engine():
        return [Problem("W005", "Sessions are not stored by this package.", 'Set SESSION_ENGINE = "sojourn_session.django".')]
    try:
        store = configured_store()
    except ImproperlyConfigured as error:
        return [Problem("E001", f"Invalid setting: {error}.", 'Correct it. For tests without a server, set SOJOURN_NODES = "memory://".')]
    problems = diagnose(store, "django", has_default_format=not custom_serializer())
    if isinstance(store.backend, ServerBackend):
        shared = [alias for alias, cache in redis_caches() if _is_shared(cache, store.backend.cluster.nodes)]
        problems += [Problem("E006", SHARED_CACHE.format(alias), SHARED_CACHE_FIX) for alias in shared]
    return problems


def _is_engine() -> bool:
    try:
        return issubclass(import_string(f"{settings.SESSION_ENGINE}.SessionStore"), SessionStore)
    except ImportError:
        return False


def _is_shared(cache: Node, nodes: list[Node]) -> bool:
    if any(cache.has_same_target(node) for node in nodes):
        return True
    namespace = namespace_of(cache)
    return namespace is not None and any(namespace_of(node) == namespace for node in nodes)
