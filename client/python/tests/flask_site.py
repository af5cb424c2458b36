"""The Flask site of the tests."""

import flask_login
import flask_session
import redis
from flask import Flask, session

from sojourn_session.flask import Sojourn

sojourn = Sojourn()
#: The views of `run`.
_views = {}


class User(flask_login.UserMixin):
    def __init__(self, name):
        self.id = name


def make_app(nodes, *, is_plain=False, **config):
    """With `is_plain`, it uses Flask-Session instead of the package."""
    app = Flask(__name__)
    app.config.update({"SECRET_KEY": "test", "SOJOURN_NODES": nodes, "SOJOURN_TIMEOUT": 120, **config})
    if is_plain:
        app.config.update(SESSION_TYPE="redis", SESSION_REDIS=redis.from_url(nodes, socket_timeout=120))
        flask_session.Session(app)
    else:
        sojourn.init_app(app)
    flask_login.LoginManager(app).user_loader(User)

    @app.get("/")
    def page():
        return {"user": flask_login.current_user.get_id() or "", "views": session.get("views", 0)}

    @app.get("/visit")
    def visit():
        session["views"] = session.get("views", 0) + 1
        return page()

    @app.get("/login/<name>")
    def login(name):
        flask_login.login_user(User(name))
        return page()

    @app.get("/logout")
    def logout():
        flask_login.logout_user()
        return page()

    @app.get("/run/<int:number>")
    def run_view(number):
        return {"result": _views.pop(number)()}

    return app


def browser(app, cookie=None):
    client = app.test_client()
    if cookie:
        client.set_cookie("session", cookie)
    return client


def cookie_of(client):
    return client.get_cookie("session").value


def run(client, view):
    """Requests a page that calls `view()`."""
    _views[id(view)] = view
    return client.get(f"/run/{id(view)}")
