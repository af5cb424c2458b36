"""Instances with Django's own backend share their sessions with the package, whatever the namespace's settings."""

import pickle
import zlib

import pytest
from django.contrib.sessions.backends import cache
from django.core import signing
from django.test import override_settings
from django_site import Browser
from nodes import until

from sojourn_session.django import SessionStore, list_devices, log_out_others, revoke


class Signed:
    def dumps(self, fields):
        return signing.dumps(fields, compress=True)

    def loads(self, value):
        return signing.loads(value.decode())


class Compressed:
    def dumps(self, fields):
        return zlib.compress(pickle.dumps(fields))

    def loads(self, value):
        return pickle.loads(zlib.decompress(value))


def reversed_key(key, prefix, version):
    return f"{key}/{version}/{prefix}"


def caches(url, serializer=None, **params):
    options = {"socket_timeout": 120, **({"serializer": serializer} if serializer else {})}
    return {"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": url, "OPTIONS": options, **params}}


def plain_get(browser, path):
    """A request that an instance with Django's backend answers."""
    with override_settings(SESSION_ENGINE=cache.__name__):
        other = Browser()
        other.cookies = browser.cookies
        return other.get(path).json()


@pytest.mark.parametrize(
    "params",
    [{}, {"KEY_PREFIX": "shop", "VERSION": 7}, {"KEY_FUNCTION": reversed_key}, {"serializer": Signed}, {"serializer": Compressed()}],
    ids=["default", "prefix", "key function", "signed", "compressed"],
)
def test_instances_take_turns(node, configure, user, params):
    configure(SOJOURN_NODES=node.urls(), CACHES=caches(node.urls()[0], **params))
    old, new = Browser(), Browser().log_in(user)
    plain_get(old, f"/login/{user.username}")
    for browser in old, new:
        pages = [browser.get("/visit").json(), plain_get(browser, "/visit"), browser.get("/visit").json()]
        assert pages == [{"user": user.username, "views": views} for views in (1, 2, 3)]
    assert node.redis().ttl(cache.caches["default"].make_key(cache.KEY_PREFIX + new.session_id)) > 13 * 86400
    assert set(cache.SessionStore(new.session_id).keys()) - set(SessionStore(new.session_id).keys()) == {"_sojourn"}

    # The namespace has no user path, and the Redis key has prefixes.
    assert new.run(log_out_others).json()["result"] == 1
    assert (old.user, new.user) == ("", user.username)
    assert revoke(user) == 1
    assert plain_get(new, "/")["user"] == ""


@pytest.mark.parametrize("flags", ["--framework django --label-paths views=views", "--after-destroy refuse --compress true"])
def test_namespace_settings(node, configure, user, flags):
    configure(SOJOURN_NODES=node.urls(db=node.namespace(flags)))
    browser = Browser(HTTP_USER_AGENT="é" * 1000)
    browser.run(lambda request: request.session.update({"large": "x" * 5000}))
    browser.log_in(user).run(lambda request: request.session.cycle_key())
    assert browser.get("/visit").json() == {"user": user.username, "views": 1}
    (labels,) = browser.run(lambda request: [dict(device.labels) for device in list_devices(request)]).json()["result"]
    assert labels == {"browser": "é" * 128, **({"views": "1"} if "label" in flags else {})}
    assert browser.get("/logout").json()["user"] == ""


def test_the_session_limit_ends_the_oldest_login(node, configure, user, tells_end_reasons):
    configure(SOJOURN_NODES=node.urls(db=node.namespace("--max-sessions-per-user 1")))
    oldest, newest = Browser().log_in(user), Browser().log_in(user)
    until("the limit", lambda: not SessionStore().exists(oldest.session_id))
    assert (newest.user, SessionStore(oldest.session_id).end_reason) == (user.username, "limit" if tells_end_reasons else "unknown")


def test_settings_replace_those_of_a_cache_that_was_removed(node, configure, user):
    browser = Browser()
    with override_settings(CACHES=caches(node.urls()[0], Signed, KEY_PREFIX="shop")):
        plain_get(browser, f"/login/{user.username}")
    configure(SOJOURN_NODES=node.urls(), SOJOURN_KEY_PREFIX=f"shop:1:{cache.KEY_PREFIX}", SOJOURN_SERIALIZER=f"{__name__}.Signed")
    assert browser.user == user.username


def test_an_undecodable_session_is_replaced(node, configure, caplog):
    configure(SOJOURN_NODES=node.urls())
    node.redis().set(f":1:{cache.KEY_PREFIX}undecodable", "secret")
    assert Browser("undecodable").get("/visit").json()["views"] == 1
    assert "cannot be decoded" in caplog.text and "secret" not in caplog.text
