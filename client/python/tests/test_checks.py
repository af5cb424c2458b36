"""System checks, TLS and credentials."""

import socket
import subprocess
from urllib.parse import quote

import nodes
import pytest
from django.core import checks
from django.core.cache import cache
from django.test import override_settings
from django_site import Browser
from test_compatibility import Signed, caches
from test_sessions import fields_of, stored

from sojourn_session import RefusedError


@pytest.fixture(scope="module")
def url(node):
    return node.urls(db=node.namespace("--framework django"))[0]


def problems(**values):
    """Each problem's text and fix, by its code."""
    with override_settings(**values):
        return {message.id.removeprefix("sojourn."): f"{message.msg} {message.hint}" for message in checks.run_checks(tags=["sojourn"])}


def test_a_correct_setup_has_no_problems(node, url):
    assert problems(SOJOURN_NODES=url) == problems(SOJOURN_NODES="memory://") == {}
    assert problems(SOJOURN_NODES=node.urls(), SOJOURN_SERIALIZER=Signed) == {}


@pytest.mark.parametrize("value", [[], None, "host:7401", "redis://:secret@host/shop", "redis://:secret@host?color=red", "redis://host:x"])
def test_invalid_urls(value):
    ((code, text),) = problems(SOJOURN_NODES=value).items()
    assert code == "E001" and "secret" not in text


def test_wrong_settings_are_named_with_their_fix(node, url):
    assert "SESSION_ENGINE" in problems(SESSION_ENGINE="django.contrib.sessions.backends.db")["W005"]
    assert "SOJOURN_TIMEOUT" in problems(SOJOURN_NODES=url, SOJOURN_TIMEOUT="30")["E001"]
    assert "--framework django" in problems(SOJOURN_NODES=node.urls())["W004"]
    assert "--user-path account" in problems(SOJOURN_NODES=url, SOJOURN_USER_FIELD="account")["W004"]
    assert "foreign_ids" in problems(SOJOURN_NODES=node.urls(db=node.namespace("--foreign-ids false")))["W003"]
    assert "same user and database" in problems(SOJOURN_NODES=[url, *node.urls()])["E005"]
    assert "database number" in problems(SOJOURN_NODES=node.urls(db=999))["E002"]
    assert "password" in problems(SOJOURN_NODES=url.replace("//", "//nobody:wrong@"))["E002"]


def test_wrong_addresses_are_named_with_their_fix(node, url, tmp_path):
    for port in node.base, node.base + 2, node.base + 50:
        found = problems(SOJOURN_NODES=[url, f"redis://127.0.0.1:{port}"])
        assert list(found) == ["W001"] and f"127.0.0.1:{port}" in found["W001"] and "port for Redis clients" in found["W001"]
    words = ["redis-server", "--bind", "127.0.0.1", "--port", str(node.base + 51), "--save", "", "--dir", tmp_path]
    with subprocess.Popen(words, stdout=subprocess.DEVNULL) as server:
        try:
            nodes.until("Redis", lambda: is_listening(node.base + 51))
            assert "not a Sojourn node" in problems(SOJOURN_NODES=f"redis://127.0.0.1:{node.base + 51}")["E003"]
        finally:
            server.terminate()


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def test_clearing_the_cache_logs_nobody_out_once_the_check_passes(node, url, user, configure, caplog):
    for location in url, url.replace("127.0.0.1", "localhost"):
        assert "another database number" in problems(SOJOURN_NODES=url, CACHES=caches(location))["E006"]
    assert "logs every user out" in caplog.text
    dedicated = {**caches(node.urls(db=1)[0]), "sessions": caches(url)["default"]}
    assert problems(SOJOURN_NODES=url, CACHES=dedicated, SESSION_CACHE_ALIAS="sessions") == {}

    configure(SOJOURN_NODES=url, CACHES=caches(node.urls(db=1)[0]))
    assert problems() == {}
    browser = Browser().log_in(user)
    cache.clear()
    assert browser.user == user.username


def test_mutual_tls_and_credentials_in_the_url(tmp_path, configure):
    for line in "init", "server node --host 127.0.0.1", "client shop":
        nodes.sojourn("certs", *line.split(), "--dir", tmp_path)
    files = {"certificate": "node.pem", "key": "node.key", "authority": "authority.pem"}
    with nodes.single_node([f"--client-tls-{flag}={tmp_path / name}" for flag, name in files.items()]) as node:
        password = "p@ss/word, long enough"
        node.admin("namespace create shop --framework django")
        node.admin("user create app --grant shop:write --password", stdin=password)
        address = f"rediss://app:{quote(password, safe='')}@127.0.0.1:{node.base + 1}"
        untrusting = f"{address}?ssl_certfile={tmp_path}/shop.pem&ssl_keyfile={tmp_path}/shop.key"
        url = f"{untrusting}&ssl_ca_certs={tmp_path}/authority.pem"
        configure(SOJOURN_NODES=url)
        assert (problems(), fields_of(stored(a=1)), node.redis().dbsize()) == ({}, {"a": 1}, 0)
        for wrong in untrusting, url.replace("127.0.0.1", "localhost"):
            assert "certificate" in problems(SOJOURN_NODES=wrong)["W001"]
        configure(SOJOURN_NODES=url.replace("app:p", "app:wrong"))
        with pytest.raises(RefusedError, match=r"^WRONGPASS"):
            stored(a=1)


def test_redis_cluster_mode_is_an_error():
    with nodes.single_node(["--resp-cluster=true"]) as node:
        assert "resp.cluster = false" in problems(SOJOURN_NODES=node.urls())["E004"]
