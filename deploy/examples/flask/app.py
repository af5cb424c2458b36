"""A Flask application that keeps its sessions in Sojourn.

    REDIS_URL=redis://127.0.0.1:7401 PORT=8000 python app.py
"""

import os
import secrets

import flask_login
from flask import Flask, abort, redirect, render_template, request, session
from flask.typing import ResponseReturnValue
from sojourn_session.flask import Sojourn

app = Flask(__name__)
app.config.update(SECRET_KEY=os.environ.get("SECRET", "change me"), SOJOURN_NODES=os.environ.get("REDIS_URL", "redis://127.0.0.1:7401"))
sojourn = Sojourn(app)


class User(flask_login.UserMixin):  # type: ignore[misc]
    def __init__(self, name: str) -> None:
        self.id = name


flask_login.LoginManager(app).user_loader(User)


@app.get("/")
def visit() -> ResponseReturnValue:
    session["views"] = session.get("views", 0) + 1
    return {"views": session["views"], "user": flask_login.current_user.get_id()}


@app.get("/login/<name>")
def login(name: str) -> ResponseReturnValue:
    # The example has no passwords.
    flask_login.login_user(User(name))
    session["csrf_token"] = secrets.token_hex(20)
    return {"user": name}


@app.get("/logout")
def logout() -> ResponseReturnValue:
    flask_login.logout_user()
    return {"user": None}


@app.route("/devices", methods=["GET", "POST"])
def devices() -> ResponseReturnValue:
    if not flask_login.current_user.is_authenticated:
        return redirect("/")
    if request.method != "POST":
        return render_template("devices.html", devices=sojourn.devices())
    if not secrets.compare_digest(request.form["csrf_token"].encode(), session["csrf_token"].encode()):
        abort(403)
    match request.form["end"]:
        case "all":
            sojourn.revoke(flask_login.current_user.id)
        case "others":
            sojourn.log_out_others()
        case handle:
            sojourn.log_out_device(handle)
    return redirect("/devices")


if __name__ == "__main__":
    app.run("127.0.0.1", int(os.environ.get("PORT", "8000")))
