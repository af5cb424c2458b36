"""Django's session API, on a real node and on the test backend."""

import threading
import time
from datetime import timedelta

import pytest
from asgiref.sync import async_to_sync
from django.contrib import auth
from django.contrib.sessions.backends.base import CreateError, UpdateError
from django.test import AsyncClient
from django_site import HAS_ASYNC_SESSIONS, Browser
from nodes import PATIENCE_S, until

from sojourn_session.django import SessionStore, list_devices, log_out_by_label, revoke


@pytest.fixture(autouse=True)
def _nodes(url, configure):
    configure(SOJOURN_NODES=url)


@pytest.fixture
def reason(url, request):
    """What the package reports for a cause. Sojourn 0.6.0 tells none."""
    return lambda cause: cause if url == "memory://" or request.getfixturevalue("tells_end_reasons") else "unknown"


def stored(**fields):
    session = SessionStore()
    session.update(fields)
    session.save()
    return session.session_key


def loaded(session_id):
    session = SessionStore(session_id)
    session.keys()
    return session


def fields_of(session_id):
    return dict(SessionStore(session_id).items())


def device_count(browser):
    return browser.run(lambda request: len(list_devices(request))).json()["result"]


def test_a_session_is_saved_cleared_and_flushed():
    session_id = stored(cart=["apple"], count=1)
    session = loaded(session_id)
    session["cart"].append("pear")
    session["count"] = True
    session.save()
    assert fields_of(session_id) == {"cart": ["apple", "pear"], "count": True}
    assert fields_of(session_id)["count"] is True
    unread = SessionStore(session_id)
    unread.clear()
    unread.save()
    assert (fields_of(session_id), session.exists(session_id)) == ({}, True)
    session.flush()
    assert (session.session_key, session.exists(session_id)) == (None, False)


def test_must_create_takes_only_an_unused_id():
    session_id = stored(a=1)
    with pytest.raises(CreateError):
        SessionStore(session_id).save(must_create=True)
    SessionStore(session_id[::-1]).save(must_create=True)
    assert (fields_of(session_id), SessionStore().exists(session_id[::-1])) == ({"a": 1}, True)


@pytest.mark.parametrize("cookie", ["unknown-session", "x" * 4000], ids=["unknown", "too long"])
def test_a_browser_cannot_choose_its_id(cookie):
    browser = Browser(cookie)
    assert browser.get("/visit").json()["views"] == 1
    assert browser.session_id != cookie
    assert Browser(cookie).get("/logout").status_code == 200


def test_a_save_does_not_recreate_an_ended_session():
    session_id = stored(a=1)
    changed, unchanged = loaded(session_id), loaded(session_id)
    changed["a"] = 2
    SessionStore(session_id).flush()
    for session in changed, unchanged:
        with pytest.raises(UpdateError):
            session.save()
    assert not changed.exists(session_id)


def test_concurrent_saves_keep_each_others_fields():
    session_id = stored(shared=0, removed=0)
    first, second = loaded(session_id), loaded(session_id)
    first.update({"first": 1, "shared": 1})
    second.update({"second": 2, "shared": 2})
    del first["removed"]
    first.save()
    second.save()
    second["again"] = 3
    second.save()
    assert fields_of(session_id) == {"first": 1, "second": 2, "again": 3, "shared": 2}


def test_sessions_expire(reason):
    session, overdue = loaded(stored()), loaded(stored())
    overdue.set_expiry(timedelta(seconds=-5))
    overdue.save()
    assert not overdue.exists(overdue.session_key)
    session.set_expiry(1)
    session.save()
    time.sleep(1)
    until("the expiry", lambda: not session.exists(session.session_key))
    assert SessionStore(session.session_key).end_reason == reason("expired")


def test_a_login_ends_the_visitors_id_and_keeps_a_concurrent_save(user):
    browser = Browser()
    browser.get("/visit")
    old_id = browser.session_id
    slow = loaded(old_id)

    def login(request):
        request.session.keys()
        Browser(old_id).get("/visit")
        auth.login(request, user)

    browser.run(login)
    assert browser.get("/").json() == {"user": user.username, "views": 2}
    assert Browser(old_id).get("/").json() == {"user": "", "views": 0}
    slow["late"] = True
    with pytest.raises(UpdateError):
        slow.save()


def test_cycle_key_does_not_carry_over_an_ended_login(user):
    browser = Browser().log_in(user)

    def cycle(request):
        request.session.keys()
        revoke(user)
        request.session.cycle_key()

    assert not browser.run(cycle).cookies
    assert browser.user == ""
    assert device_count(Browser().log_in(user)) == 1


def test_a_change_that_cannot_be_saved_after_cycle_key_is_not_acknowledged(user):
    browser = Browser().log_in(user)

    def cycle(request):
        request.session["cart"] = 1
        loaded(browser.session_id).cycle_key()
        request.session.cycle_key()

    response = browser.run(cycle)
    assert (response.status_code, dict(response.cookies)) == (400, {})


def test_rotating_the_secret_key_logs_nobody_out(user, configure):
    browsers = [Browser().log_in(user) for _ in range(20)]
    configure(SECRET_KEY="new", SECRET_KEY_FALLBACKS=["old"])
    together, responses = threading.Barrier(2), []

    def request_page(session_id):
        def view(request):
            request.session.keys()
            together.wait(PATIENCE_S)
            return request.user.username

        responses.append(Browser(session_id).run(view))

    for browser in browsers:
        threads = [threading.Thread(target=request_page, args=[browser.session_id]) for _ in range(2)]
        [thread.start() for thread in threads], [thread.join() for thread in threads]
        assert [response.json()["result"] for response in responses] == [user.username] * 2
        # One response sets the cookie, so their order does not matter.
        (cookies,) = [response.cookies for response in responses if response.cookies]
        browser.cookies.update(cookies)
        responses.clear()
    configure(SECRET_KEY_FALLBACKS=[])
    assert [browser.user for browser in browsers] == [user.username] * 20
    assert device_count(browsers[0]) == 20


@pytest.mark.parametrize("is_rotating", [False, True])
def test_a_password_change_ends_the_other_sessions_and_keeps_this_one(user, configure, is_rotating):
    browser, other = Browser().log_in(user), Browser().log_in(user)
    old_id = browser.session_id
    if is_rotating:
        configure(SECRET_KEY="new", SECRET_KEY_FALLBACKS=["old"])
    form = {"old_password": "first password", "new_password1": "second", "new_password2": "second"}
    assert browser.post("/password", form).status_code == 302
    assert (browser.user, device_count(browser)) == (user.username, 1)
    assert not SessionStore().exists(other.session_id)
    assert not SessionStore().exists(old_id)


def test_revoking_and_logging_in_again_keeps_this_device(user):
    browser, other = Browser().log_in(user), Browser().log_in(user)

    def change_password(request):
        request.user.set_password("second")
        request.user.save()
        auth.update_session_auth_hash(request, request.user)
        revoke(user)
        auth.login(request, request.user)

    assert browser.run(change_password).status_code == 200
    assert (browser.user, other.user) == (user.username, "")


def test_a_label_selects_the_sessions_to_end(url, user, request):
    if url != "memory://" and not request.getfixturevalue("tells_end_reasons"):
        pytest.skip("needs Sojourn 0.7.0")
    firefox, safari = (Browser(HTTP_USER_AGENT=agent).log_in(user) for agent in ("Firefox", "Safari"))
    assert log_out_by_label(user, "browser", "Safari") == 1
    assert (firefox.user, SessionStore(safari.session_id).end_reason) == (user.username, "logout")


def test_the_devices_page(user, reason):
    agents = ["Firefox", "<i>Television", "Safari", "Chrome"]
    browsers = []
    for agent in agents:
        browsers.append(Browser(HTTP_USER_AGENT=agent).log_in(user))
        # The order of logins is known to the millisecond.
        time.sleep(0.002)
    firefox, television, safari, _ = browsers
    page = firefox.get("/devices")
    devices = page.context_data["devices"]
    assert [(device.labels["browser"], device.current) for device in devices] == [(agent, agent == "Firefox") for agent in agents[::-1]]
    assert b"&lt;i&gt;Television" in page.content
    assert not any(browser.session_id.encode() in page.content for browser in browsers)

    stranger = Browser().log_in(auth.get_user_model().objects.create_user(f"not-{user.username}"))
    stranger.post("/devices", {"end": devices[0].handle})
    assert Browser(firefox.session_id, enforce_csrf_checks=True).post("/devices", {"end": "all"}).status_code == 403
    assert firefox.post("/devices").status_code == 400
    assert Browser().get("/devices").status_code == 302

    for end, remaining in (devices[2].handle, [True, False, True, True]), ("others", [True, False, False, False]), ("all", [False] * 4):
        assert firefox.post("/devices", {"end": end}).status_code == 302
        assert [SessionStore().exists(browser.session_id) for browser in browsers] == remaining
    assert [SessionStore(browser.session_id).end_reason for browser in (television, safari)] == [reason("logout")] * 2


def test_the_template_can_be_overridden(user, configure, tmp_path):
    (tmp_path / "sojourn").mkdir()
    (tmp_path / "sojourn/devices.html").write_text('{% extends "sojourn/devices.html" %}{% block heading %}Our shop{% endblock %}')
    configure(TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True, "DIRS": [tmp_path]}])
    page = Browser().log_in(user).get("/devices").content
    assert b"Our shop" in page and b"This device" in page


def test_later_pages_can_tell_why_a_session_ended(user, reason):
    def end_reason(browser):
        return browser.run(lambda request: request.session.end_reason).json()["result"]

    browser = Browser().log_in(user)
    assert (end_reason(browser), end_reason(Browser())) == (None, None)
    late = Browser(browser.session_id)
    browser.run(lambda request: request.session.cycle_key())
    assert revoke(user) == 1
    for visitor, cause in (late, "renamed"), (browser, "revoked"):
        assert end_reason(visitor) == reason(cause)
        # The cookie of a renamed session stays in any case.
        assert end_reason(visitor) == (None if (cause, reason(cause)) == ("revoked", "unknown") else reason(cause))
    unknown = Browser("unknown-session")
    assert (end_reason(unknown), unknown.session_id) == ("unknown", "")


def test_a_session_that_loses_its_user_is_no_device(user):
    browser, other = Browser().log_in(user), Browser().log_in(user)
    other.run(lambda request: request.session.pop(auth.SESSION_KEY))
    assert device_count(browser) == 1


@pytest.mark.skipif(not HAS_ASYNC_SESSIONS, reason="needs Django 5.1")
def test_the_async_api(user):
    async def scenario():
        browser = AsyncClient()
        assert (await browser.get(f"/async/login/{user.username}")).json() == {"user": user.username}
        old_id = browser.cookies["sessionid"].value
        winner, loser = SessionStore(old_id), SessionStore(old_id)
        assert (await winner.aget("views"), await loser.aget("views")) == (1, 1)
        await winner.acycle_key()
        await loser.acycle_key()
        with pytest.raises(UpdateError):
            await loser.asave()
        new_id = winner.session_key
        assert (await winner.aexists(old_id), await winner.aexists(new_id), await winner.aend_reason()) == (False, True, None)
        await winner.aflush()
        assert not await winner.aexists(new_id)

    async_to_sync(scenario)()
