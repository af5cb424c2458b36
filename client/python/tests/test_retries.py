"""Lost, late and refused commands log nobody out, and apply once."""

import os
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from django.test import override_settings
from django_site import Browser
from nodes import PATIENCE_S
from proxy import Proxy
from test_sessions import device_count, fields_of, loaded, stored

from sojourn_session import ConflictError, RefusedError, UnavailableError
from sojourn_session.django import SessionStore
from sojourn_session.django.conf import configured_store

#: As Sojourn 0.6.0 and 0.7.0 begin them.
TRANSIENT_ERRORS = [
    "TRYAGAIN overloaded: command not executed; retry with backoff",
    "CLUSTERDOWN shard 1 has no leader",
    "LOADING Redis is loading the dataset in memory",
    "ERR rate limit exceeded: user app may send 1 requests per second to this node",
    "RATELIMIT rate limit exceeded: user app may send 1 requests per second to this node",
]


@pytest.fixture(autouse=True)
def _nodes(proxy, configure):
    configure(SOJOURN_NODES=proxy.url)


def update(session_id, **fields):
    session = loaded(session_id)
    session.update(fields)
    session.save()


def refuse(error):
    return lambda _forward: f"-{error}\r\n".encode()


@pytest.mark.parametrize("error", [*TRANSIENT_ERRORS, None], ids=lambda error: (error or "broken connection")[:9])
def test_one_failed_read_or_save_is_retried(proxy, user, error):
    browser = Browser().log_in(user)
    for command in "GET", "EVAL":
        proxy.on(command, refuse(error) if error else lambda _forward: None)
    assert browser.get("/visit").json() == browser.get("/").json() == {"user": user.username, "views": 1}


def test_when_time_is_up_the_page_fails_and_the_cookie_stays(proxy, user):
    session_id = Browser().log_in(user).session_id
    proxy.is_frozen = True
    with override_settings(SOJOURN_NODES=f"{proxy.url}?socket_timeout=0.1", SOJOURN_TIMEOUT=0.3):
        response = Browser(session_id, raise_request_exception=False).get("/")
        # An error page that uses the session does not wait again.
        with pytest.raises(UnavailableError) as again:
            response.wsgi_request.session.keys()
    assert again.value is response.exc_info[1]
    assert (response.status_code, response.exc_info[0], dict(response.cookies)) == (500, UnavailableError, {})
    proxy.is_frozen = False
    assert Browser(session_id).user == user.username


def test_a_refusal_is_neither_retried_nor_a_missing_session(proxy):
    session = SessionStore(session_id := stored(a=1))
    proxy.on("GET", refuse("READFAILED the key of this session is missing"))
    with pytest.raises(RefusedError, match=r"^READFAILED"):
        session.keys()
    assert (session.session_key, session.is_empty()) == (session_id, False)


@pytest.mark.parametrize("error", [None, "NOREPLICAS the write is durable in its own region", "INDOUBT no leader (outcome unknown)"])
def test_a_save_whose_reply_was_lost_is_not_applied_again(proxy, error):
    session_id = stored(message="none")

    def fault(forward):
        forward()
        # Another request shows the message, which restores the old contents.
        assert fields_of(session_id) == {"message": "paid"}
        update(session_id, message="none")
        return error and refuse(error)(forward)

    proxy.on("EVAL", fault)
    update(session_id, message="paid")
    assert fields_of(session_id) == {"message": "none"}


def test_a_late_attempt_changes_nothing(proxy):
    session_id = stored(message="none")
    deliver = proxy.hold("EVAL")
    update(session_id, message="paid")
    update(session_id, message="none")
    deliver()
    assert fields_of(session_id) == {"message": "none"}


def test_a_delayed_save_does_not_overwrite_a_newer_one(proxy):
    session_id = stored(amount=1)
    proxy.hold("EVAL", meanwhile=lambda: update(session_id, amount=3))
    with pytest.raises(ConflictError, match="amount"):
        update(session_id, amount=2, note="kept")
    assert fields_of(session_id) == {"amount": 3, "note": "kept"}


def test_an_unknown_outcome_is_reported(proxy):
    session_id = stored(a=0)
    proxy.lose_reply("EVAL", meanwhile=lambda: [update(session_id, b=count) for count in range(8)])
    with pytest.raises(ConflictError, match="whether it applied"):
        update(session_id, a=1)


@pytest.mark.parametrize("command", ["SET", "EVAL"])
def test_a_late_attempt_of_a_login_neither_ends_nor_revives_it(proxy, user, command):
    deliver = proxy.hold(command)
    session = SessionStore()
    session["_auth_user_id"] = str(user.pk)
    session.save()
    session_id = session.session_key
    deliver()
    assert (fields_of(session_id), device_count(Browser().log_in(user))) == ({"_auth_user_id": str(user.pk)}, 2)
    session.flush()
    deliver()
    assert not session.exists(session_id)


def test_a_change_of_id_survives_a_lost_reply(proxy, user):
    browser = Browser().log_in(user)
    old_id = browser.session_id
    proxy.lose_reply("RENAME")
    browser.run(lambda request: request.session.cycle_key())
    assert (browser.user, Browser(old_id).user, device_count(browser)) == (user.username, "", 1)


def test_a_login_works_where_users_cannot_be_stated_yet(proxy, user):
    proxy.on("EVAL", refuse("ERR this request needs all sessions in Sojourn: finish the namespace's migration first"))
    browser = Browser().log_in(user)
    assert (browser.user, device_count(browser)) == (user.username, 0)
    browser.get("/visit")
    assert device_count(browser) == 1


def test_commands_leave_dead_and_frozen_nodes(node, proxy, configure, monkeypatch):
    session_id = stored(a=0)
    monkeypatch.setattr("sojourn_session.node.NODE_TIMEOUT_S", 1)
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        healthy = Proxy(node.urls()[0])
        configure(SOJOURN_NODES=[f"redis://127.0.0.1:{dead.getsockname()[1]}", proxy.url, f"{healthy.url}?socket_timeout=120"])
        for count in range(1, 4):
            update(session_id, a=count)
        # On a saturated machine, the short timeout may have struck already.
        configured_store().backend.cluster.nodes[1].avoid_until = 0
        proxy.is_frozen, sent = True, len(proxy.commands)
        for count in range(4, 10):
            update(session_id, a=count)
        healthy.close()
    assert fields_of(session_id) == {"a": 9}
    assert len(proxy.commands) > sent, "the frozen node was tried"


def test_a_rate_limit_only_slows_requests_down(node, configure):
    node.admin("user create limited --grant default:write --requests-per-second 10 --password", stdin="a long password")
    session_id = stored(a=1)
    configure(SOJOURN_NODES=node.urls()[0].replace("//", "//limited:a%20long%20password@"))
    assert [fields_of(session_id) for _ in range(30)] == [{"a": 1}] * 30


def test_a_connection_limit_only_slows_requests_down(node, configure, monkeypatch):
    node.admin("user create single --grant default:write --connections 1 --password", stdin="a long password")
    session_id, url = stored(a=1), node.urls()[0].replace("//", "//single:a%20long%20password@")
    configure(SOJOURN_NODES=url)
    other = redis.Redis.from_url(url, socket_timeout=PATIENCE_S)
    other.ping()
    # The other client leaves once the package has been refused.
    monkeypatch.setattr("sojourn_session.cluster._backoff", lambda *_: other.connection_pool.disconnect() or 0.05)
    assert fields_of(session_id) == {"a": 1}


def test_threads_lose_no_save():
    session_id = stored()
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: update(session_id, **{f"field{number}": number}), range(40)))
    assert len(fields_of(session_id)) == 40


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_has_connections_of_its_own(node, configure):
    configure(SOJOURN_NODES=node.urls())
    cluster = configured_store().backend.cluster
    parents = cluster.send("CLIENT", "ID")
    if (pid := os.fork()) == 0:
        try:
            os._exit(0 if cluster.send("CLIENT", "ID") != parents else 1)
        finally:
            os._exit(2)
    assert (os.waitpid(pid, 0)[1], cluster.send("CLIENT", "ID")) == (0, parents)
