import uuid
import zlib

import msgspec
import pytest
from flask import current_app, session
from flask_site import browser, cookie_of, make_app, run, sojourn

from sojourn_session import UnavailableError


@pytest.fixture
def name():
    return uuid.uuid4().hex


def logged_in(app, name):
    client = browser(app)
    assert client.get(f"/login/{name}", headers={"User-Agent": "Firefox"}).json["user"] == name
    return client


def user_of(app, cookie):
    return browser(app, cookie).get("/").json["user"]


@pytest.mark.filterwarnings("ignore:The 'use_signer' option")
@pytest.mark.parametrize(
    ("config", "flags"),
    [
        ({}, ""),
        ({"SESSION_KEY_PREFIX": "shop:", "SESSION_USE_SIGNER": True, "SESSION_PERMANENT": False}, ""),
        ({"SESSION_SERIALIZATION_FORMAT": "json"}, "--framework flask --concurrent-saves merge"),
    ],
    ids=["default", "signed", "json"],
)
def test_instances_take_turns_with_flask_session(node, name, config, flags):
    (url,) = node.urls(db=node.namespace(flags) if flags else 0)
    ours, theirs = make_app(url, **config), make_app(url, is_plain=True, **config)
    for first in ours, theirs:
        cookie = cookie_of(logged_in(first, name))
        pages = [browser(app, cookie).get("/visit").json for app in (ours, theirs, ours)]
        assert pages == [{"user": name, "views": views} for views in (1, 2, 3)]
    assert run(browser(ours, cookie), lambda: [key for key in session if "sojourn" in key]).json["result"] == []
    assert run(browser(ours, cookie), lambda: len(sojourn.devices())).json["result"] == 2
    assert user_of(ours, "forged.cookie") == ""


def test_login_and_logout_change_the_id(url, name):
    app = make_app(url)
    client = browser(app)
    assert not client.get("/").headers.get("Set-Cookie")
    cookies = []
    for path in "/visit", f"/login/{name}", "/login/another", "/logout":
        client.get(path)
        cookies.append(cookie_of(client))
    assert [browser(app, cookie).get("/").json["views"] for cookie in cookies] == [0, 0, 0, 1]
    run(client, lambda: session.clear())
    assert (client.get_cookie("session"), browser(app, cookies[-1]).get("/").json["views"]) == (None, 0)


@pytest.mark.parametrize("action", ["save", "refresh", "regenerate"])
def test_a_slow_request_does_not_undo_a_logout(url, name, action):
    app = make_app(url)
    client = logged_in(app, name)

    def slow():
        assert browser(app, cookie_of(client)).get("/logout").json["user"] == ""
        if action == "save":
            session["cart"] = 1
        elif action == "regenerate":
            current_app.session_interface.regenerate(session)

    response = run(client, slow)
    assert (response.status_code, response.headers.get("Set-Cookie"), client.get("/").json["user"]) == (200, None, "")
    assert run(logged_in(app, name), lambda: len(sojourn.devices())).json["result"] == 1


def test_a_page_view_does_not_overwrite_a_concurrent_save_but_stores_nested_changes(url, name):
    app = make_app(url)
    client = logged_in(app, name)
    run(client, lambda: session.update(cart=[]))
    run(client, lambda: browser(app, cookie_of(client)).get("/visit").status_code)
    run(client, lambda: session["cart"].append("apple"))
    assert run(client, lambda: [session["views"], session["cart"]]).json["result"] == [1, ["apple"]]


def test_a_page_view_renews_the_session(node, name):
    app = make_app(node.urls(), PERMANENT_SESSION_LIFETIME=1000)
    client = logged_in(app, name)
    node.redis().expire(key := f"session:{cookie_of(client)}", 200)
    client.get("/")
    assert node.redis().ttl(key) > 200


class Compressed:
    def encode(self, fields):
        return zlib.compress(msgspec.json.encode(fields))

    def decode(self, value):
        return msgspec.json.decode(zlib.decompress(value))


def test_devices_with_a_custom_serializer(url, name, request):
    app = make_app(url)
    app.session_interface.serializer = Compressed()
    clients = [logged_in(app, name) for _ in range(3)]
    this, old_cookie = clients[0], cookie_of(clients[0])

    def logged_in_count():
        return sum(user_of(app, cookie_of(client)) == name for client in clients)

    devices = run(this, sojourn.devices).json["result"]
    assert sorted((device["current"], device["labels"]["browser"]) for device in devices) == [(n == 2, "Firefox") for n in range(3)]
    handle = next(device["handle"] for device in devices if not device["current"])
    assert (run(this, lambda: sojourn.log_out_device(handle)).json["result"], logged_in_count()) == (True, 2)
    assert (run(this, sojourn.log_out_others).json["result"], logged_in_count()) == (1, 1)
    clients.append(logged_in(app, name))
    run(this, sojourn.password_changed)
    assert logged_in_count() == 1
    assert (user_of(app, old_cookie), this.get("/").json["user"], run(this, sojourn.end_reason).json["result"]) == ("", name, None)
    with app.app_context():
        assert sojourn.revoke(name) == 1
    is_told = url == "memory://" or request.getfixturevalue("tells_end_reasons")
    assert run(this, sojourn.end_reason).json["result"] == ("revoked" if is_told else "unknown")


def test_when_time_is_up_the_page_fails_and_the_cookie_stays(proxy, name, caplog):
    cookie = cookie_of(logged_in(make_app(proxy.url), name))
    proxy.is_frozen = True
    response = browser(make_app(f"{proxy.url}?socket_timeout=0.1", SOJOURN_TIMEOUT=0.3), cookie).get("/visit")
    assert (response.status_code, response.headers.get("Set-Cookie")) == (500, None)
    assert "UnavailableError" in caplog.text and "AttributeError" not in caplog.text


@pytest.mark.parametrize("action", ["logout", "regenerate"])
def test_a_failed_save_is_not_repeated_for_the_error_page(proxy, name, action, monkeypatch):
    app, failures = make_app(proxy.url), []
    client = logged_in(app, name)

    def view():
        app.session_interface.regenerate(session) if action == "regenerate" else session.clear()
        monkeypatch.setattr(app.session_interface.store.backend.cluster, "timeout", 0.2)
        monkeypatch.setattr("sojourn_session.cluster.UnavailableError", lambda text: failures.append(text) or UnavailableError(text))
        proxy.is_frozen = True

    response = run(client, view)
    assert (response.status_code, response.headers.get("Set-Cookie"), len(failures)) == (500, None, 1)


def test_the_check_command(node):
    def check(db):
        result = make_app(node.urls(db=db)).test_cli_runner().invoke(args=["sojourn", "check"])
        return result.exit_code, "--framework flask" in result.output

    assert (check(0), check(node.namespace("--framework flask"))) == ((1, True), (0, False))
    with pytest.raises(ValueError, match="SOJOURN_NODES"):
        make_app([])
