"""The manual's setup for Flask without the Python package."""

import os

import flask_login
import flask_session
import redis
from flask import Flask, request, session
from redis.backoff import ConstantBackoff
from redis.retry import Retry

options = {"socket_timeout": 10, "retry": Retry(ConstantBackoff(0.5), 20, (redis.ConnectionError,))}
sojourn = redis.from_url(os.environ["REDIS_URL"], protocol=3, decode_responses=True, **options)
app = Flask(__name__)
app.config.update(SECRET_KEY="test", SESSION_TYPE="redis", SESSION_REDIS=redis.from_url(os.environ["REDIS_URL"], **options))
flask_session.Session(app)


class User(flask_login.UserMixin):
    def __init__(self, name):
        self.id = name


flask_login.LoginManager(app).user_loader(User)


@flask_login.user_logged_in.connect_via(app)
@flask_login.user_logged_out.connect_via(app)
def change_session_id(app, **_):
    app.session_interface.regenerate(session)


@app.get("/")
def visit():
    session["views"] = session.get("views", 0) + 1
    return {"user": flask_login.current_user.get_id(), "views": session["views"]}


@app.get("/login/<name>")
def login(name):
    flask_login.login_user(User(name))
    return name


@app.get("/logout")
def logout():
    return str(flask_login.logout_user())


@app.route("/devices", methods=["GET", "POST"])
def devices():
    user, key, end = flask_login.current_user.id, f"session:{session.sid}", request.form.get("end")
    if end is None:
        listed = sojourn.execute_command("SOJOURN.SESSIONS", user, "CURRENT", key)
        return "".join(f"<li>region {one['region']} {'This device' if one['current'] else one['handle']}" for one in listed)
    selection = ("EXCEPT", key) if end == "others" else ("HANDLE", end)
    return str(sojourn.execute_command(*(("SOJOURN.REVOKE", user) if end == "all" else ("SOJOURN.LOGOUT", user, *selection))))


app.run("127.0.0.1", int(os.environ["PORT"]))
