"""Requests that overlap a change of id, a login or another save."""

import uuid

import flask
import flask_login
import flask_site
import pytest
from asgiref.sync import async_to_sync
from django.contrib import auth
from django.contrib.auth.models import User
from django_site import HAS_ASYNC_SESSIONS, Browser
from flask_site import browser, cookie_of, make_app, run, sojourn
from test_flask import logged_in, user_of
from test_sessions import fields_of, loaded, stored

from sojourn_session.django import SessionStore


@pytest.fixture(autouse=True)
def _nodes(url, configure):
    configure(SOJOURN_NODES=url)


@pytest.fixture
def app(url):
    return make_app(url, SESSION_PERMANENT=False, TESTING=True)


@pytest.fixture
def name():
    return uuid.uuid4().hex


def cycle(request):
    request.session.cycle_key()


def change_password(request):
    request.user.set_password("second")
    request.user.save()
    auth.update_session_auth_hash(request, request.user)


def regenerate():
    flask.current_app.session_interface.regenerate(flask.session)


def cookies_set(response):
    return [header.partition("=")[0] for header in response.headers.getlist("Set-Cookie")]


@pytest.mark.parametrize("change", [cycle, change_password])
@pytest.mark.parametrize("logout", [auth.logout, lambda request: request.session.flush()], ids=["logout", "flush"])
@pytest.mark.parametrize("has_loaded", [True, False])
def test_a_django_logout_follows_changes_of_id(user, change, logout, has_loaded):
    tab, other_device = Browser().log_in(user), Browser().log_in(user)

    def slow_logout(request):
        if has_loaded:
            request.session.keys()
        tab.run(change), tab.run(cycle)
        assert tab.user == user.username
        logout(request)

    assert Browser(tab.session_id).run(slow_logout).cookies["sessionid"].value == ""
    assert (tab.user, other_device.user) == ("", user.username if change is cycle else "")


def test_removing_the_user_follows_a_change_of_id(user):
    tab = Browser().log_in(user)
    Browser(tab.session_id).run(lambda request: (request.session.pop(auth.SESSION_KEY), tab.run(cycle).status_code))
    assert tab.user == ""


@pytest.mark.parametrize("logout", [flask_login.logout_user, lambda: flask.session.clear()], ids=["logout", "clear"])
@pytest.mark.parametrize("has_loaded", [True, False])
def test_a_flask_logout_follows_changes_of_id(app, name, logout, has_loaded):
    tab, other_device = logged_in(app, name), logged_in(app, name)
    late = browser(app, cookie_of(tab))

    def change_twice():
        run(tab, regenerate), run(tab, regenerate)

    if has_loaded:
        run(late, lambda: (change_twice(), logout()))
    else:
        change_twice(), run(late, logout)
    assert (user_of(app, cookie_of(tab)), user_of(app, cookie_of(other_device))) == ("", name)


class Cart:
    def __init__(self, item):
        self.items, self.cycle = {Item(item), Item("bag")}, self


class Item:
    def __init__(self, name):
        self.name = name


@pytest.mark.parametrize(
    ("old", "new", "is_new"),
    [
        (Cart("old"), Cart("new"), lambda cart: {item.name for item in cart.items} == {"new", "bag"}),
        ([float("nan")], [1.0], lambda value: value == [1.0]),
        (User(pk=1, first_name="old"), User(pk=1, first_name="new"), lambda model: model.first_name == "new"),
        ([1], [True], lambda value: value[0] is True),
    ],
    ids=["object", "nan", "model", "equal"],
)
@pytest.mark.parametrize("is_change_first", [True, False])
def test_only_changed_fields_are_saved_whatever_their_equality(old, new, is_new, is_change_first):
    session_id = stored(field=old)
    changing, other = loaded(session_id), loaded(session_id)
    changing["field"], other["seen"] = new, True
    for session in (changing, other) if is_change_first else (other, changing):
        session.save()
    assert is_new(fields_of(session_id)["field"]) and fields_of(session_id)["seen"]


@pytest.mark.parametrize("path", ["/visit", "/login/somebody"])
def test_removing_the_last_field_keeps_a_concurrent_save_or_login(app, path):
    tab, pages = browser(app), []
    run(tab, lambda: flask.flash("hello"))
    response = run(browser(app, cookie_of(tab)), lambda: (pages.append(tab.get(path).json), flask.get_flashed_messages()))
    assert (cookies_set(response), tab.get("/").json) == ([], pages[0])


def get_user_async(request):
    return async_to_sync(auth.aget_user)(request)


@pytest.mark.parametrize("get_user", [auth.get_user, *([get_user_async] if HAS_ASYNC_SESSIONS else [])])
def test_a_page_that_overlaps_a_password_change_keeps_the_new_cookie(user, get_user):
    tab = Browser().log_in(user)

    def page(request):
        request.session.keys()
        tab.run(change_password)
        return get_user(request).username

    response = Browser(tab.session_id).run(page)
    assert (response.json()["result"], dict(response.cookies), tab.user) == ("", {}, user.username)


def test_a_session_with_an_outdated_password_is_still_deleted(user):
    tab = Browser().log_in(user)
    session_id = tab.session_id
    user.set_password("reset")
    user.save()
    assert (tab.user, tab.session_id, SessionStore().exists(session_id)) == ("", "", False)


@pytest.mark.parametrize("saves_every_request", [False, True])
def test_an_old_django_id_keeps_the_new_cookie_and_can_log_in(user, configure, saves_every_request):
    configure(SESSION_SAVE_EVERY_REQUEST=saves_every_request, SESSION_COOKIE_SECURE=True)
    tab = Browser().log_in(user)
    late = Browser(tab.session_id)
    tab.run(cycle)
    assert not late.get("/").cookies
    for views in 1, 2:
        response = late.get("/visit")
        assert (response.json(), list(response.cookies)) == ({"user": "", "views": views}, ["sessionid-interim"])
    interim = response.cookies["sessionid-interim"]
    assert interim["httponly"] and interim["secure"] and interim.value != tab.session_id
    tab.cookies.update(response.cookies)
    assert tab.user == user.username
    assert late.log_in(user).get("/").json() == {"user": user.username, "views": 2}
    assert (late.cookies["sessionid-interim"].value, Browser(late.session_id).user) == ("", user.username)


def test_an_old_flask_id_keeps_the_new_cookie_and_can_log_in(app, name):
    app.login_manager.login_view = "/"
    tab = logged_in(app, name)
    late = browser(app, cookie_of(tab))
    run(tab, sojourn.password_changed)
    assert cookies_set(run(late, lambda: flask_login.login_required(str)().status_code)) == ["session-interim"]
    assert [late.get("/visit").json for _ in range(2)] == [{"user": "", "views": views} for views in (1, 2)]
    late.get(f"/login/{name}")
    assert (late.get_cookie("session-interim"), late.get("/").json) == (None, {"user": name, "views": 2})


def test_a_visitors_old_id_keeps_the_cookie_of_the_login(url, user, request):
    if url != "memory://" and not request.getfixturevalue("tells_end_reasons"):
        pytest.skip("needs SOJOURN.ENDED")
    tab = Browser()
    tab.get("/visit")
    late = Browser(tab.session_id)
    tab.log_in(user)
    assert list(late.get("/visit").cookies) == ["sessionid-interim"]


@pytest.mark.parametrize(
    "steps", ["login", "logout login", "clear assign", "revoke login", "revoke logout login", "revoke assign", "revoke clear assign"]
)
def test_logging_in_again_in_flask_gives_a_new_id(app, name, steps):
    actions = {
        "login": lambda: flask_login.login_user(flask_site.User(name)),
        "logout": flask_login.logout_user,
        "revoke": lambda: sojourn.revoke(name),
        "clear": lambda: flask.session.clear(),
        "assign": lambda: flask.session.__setitem__("_user_id", name),
    }
    tab = logged_in(app, name)
    old_cookie = cookie_of(tab)
    run(tab, lambda: [actions[step]() for step in steps.split()])
    assert (user_of(app, old_cookie), user_of(app, cookie_of(tab))) == ("", name)
    assert run(tab, lambda: len(sojourn.devices())).json["result"] == 1


def test_refilling_a_cleared_session_does_not_undo_a_logout(app, name):
    tab = logged_in(app, name)

    def refill():
        fields = dict(flask.session)
        browser(app, cookie_of(tab)).get("/logout")
        flask.session.clear()
        flask.session.update(fields)

    assert (cookies_set(run(tab, refill)), tab.get("/").json["user"]) == ([], "")
