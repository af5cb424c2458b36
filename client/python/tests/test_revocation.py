"""A revocation that returns has left no session of the user."""

import uuid

import flask_login
import pytest
from django.contrib.auth.models import AnonymousUser, User
from django_site import Browser
from flask_site import cookie_of, make_app, run, sojourn
from test_compatibility import caches, plain_get
from test_flask import logged_in, user_of

from sojourn_session import UnavailableError
from sojourn_session.django import log_out_others, revoke
from sojourn_session.django.conf import configured_store


def test_flask_takes_a_user_object(url):
    app = make_app(url)
    client = logged_in(app, uuid.uuid4().hex)
    assert run(client, lambda: sojourn.revoke(flask_login.current_user)).json["result"] == 1
    assert client.get("/").json["user"] == ""


@pytest.mark.parametrize("nobody", [None, "", object(), b"7", AnonymousUser(), User(), flask_login.AnonymousUserMixin()])
def test_what_names_no_user_is_refused(nobody):
    with pytest.raises(TypeError, match="names no user"):
        revoke(nobody)
    with make_app("memory://").app_context(), pytest.raises(TypeError, match="names no user"):
        sojourn.revoke(nobody)


@pytest.mark.parametrize("params", [{}, {"KEY_PREFIX": "[a]*\\"}], ids=["default", "pattern characters"])
@pytest.mark.parametrize("end", [lambda request: revoke(request.user), log_out_others], ids=["revoke", "others"])
def test_django_ends_another_backends_sessions_where_users_cannot_be_read(node, configure, user, params, end):
    configure(SOJOURN_NODES=node.urls(), CACHES=caches(node.urls()[0], **params))
    ours, theirs, stranger = Browser().log_in(user), Browser(), Browser()
    plain_get(theirs, f"/login/{user.username}")
    plain_get(stranger, f"/login/{User.objects.create(username=uuid.uuid4().hex).username}")
    assert ours.run(end).json()["result"] == (1 if end is log_out_others else 2)
    assert [bool(plain_get(browser, "/")["user"]) for browser in (ours, theirs, stranger)] == [end is log_out_others, False, True]


def test_flask_does_so_at_a_password_change(node):
    app, plain, name = make_app(node.urls()), make_app(node.urls()[0], is_plain=True), uuid.uuid4().hex
    logged_in(app, f"not-{name}")
    this, other = (cookie_of(logged_in(plain, name)) for _ in range(2))
    client = app.test_client()
    client.set_cookie("session", this)
    run(client, sojourn.password_changed)
    assert (user_of(plain, other), user_of(plain, cookie_of(client))) == ("", name)


def test_an_empty_namespace_can_revoke_repeatedly(node, configure):
    configure(SOJOURN_NODES=node.urls(db=node.namespace()))
    assert [revoke(7), revoke(7)] == [0, 0]


@pytest.mark.parametrize(("flags", "is_only", "searches"), [("", False, True), ("", True, False), ("--framework django", False, False)])
def test_only_a_namespace_that_needs_it_is_searched(node, configure, user, monkeypatch, flags, is_only, searches):
    configure(SOJOURN_NODES=node.urls(db=node.namespace(flags)), SOJOURN_ONLY_BACKEND=is_only)
    browser = Browser().log_in(user)
    # A search now runs out of time after its first page.
    monkeypatch.setattr(configured_store().backend, "timeout", 0)
    if searches:
        with pytest.raises(UnavailableError, match="--framework django"):
            revoke(user)
    else:
        assert revoke(user) == 1
    assert browser.user == ""
