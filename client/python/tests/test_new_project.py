"""A fresh `startproject` with its admin, in a real server process."""

import os
import re
import subprocess
import sys
import urllib.request
from urllib.parse import urlencode

from nodes import PATIENCE_S, until
from test_checks import is_listening

SETTINGS = """
INSTALLED_APPS += ["sojourn_session.django"]
SESSION_ENGINE = "sojourn_session.django"
SOJOURN_NODES = [{url!r}]
SOJOURN_TIMEOUT = {timeout}
"""
URLS = """
from sojourn_session.django.views import DevicesView
urlpatterns += [path("devices/", DevicesView.as_view())]
"""


class AdminUser:
    def __init__(self, port):
        self._origin = f"http://127.0.0.1:{port}"
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())

    def get(self, path, body=None):
        with self._opener.open(self._origin + path, body, timeout=PATIENCE_S) as response:
            return response.read().decode()

    def post(self, path, form_path=None, **form):
        token = re.search(r'csrfmiddlewaretoken" value="(\w+)', self.get(form_path or path))[1]
        return self.get(path, urlencode({"csrfmiddlewaretoken": token, **form}).encode())

    @property
    def is_inside(self):
        return "Site administration" in self.get("/admin/")


def test_the_admin(node, tmp_path):
    """PROJECT_PYTHON names an environment with nothing but Django and the package."""
    python, db, port = os.environ.get("PROJECT_PYTHON", sys.executable), node.namespace("--framework django"), node.base + 60

    def run(*words):
        environment = {**os.environ, "DJANGO_SUPERUSER_PASSWORD": "first password"}
        done = subprocess.run([python, *words], cwd=tmp_path, env=environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr

    run("-m", "django", "startproject", "shop", ".")
    settings = SETTINGS.format(url=f"{node.urls(db=db)[0]}?socket_timeout={PATIENCE_S}", timeout=PATIENCE_S)
    for name, text in ("settings.py", settings), ("urls.py", URLS):
        with (tmp_path / "shop" / name).open("a") as file:
            file.write(text)
    run("manage.py", "migrate")
    run("manage.py", "createsuperuser", "--no-input", "--username=root", "--email=root@example.com")
    with subprocess.Popen([python, "manage.py", "runserver", "--noreload", f"127.0.0.1:{port}"], cwd=tmp_path) as server:
        try:
            until("the site", lambda: is_listening(port) or server.poll() is not None)
            this, other = AdminUser(port), AdminUser(port)
            for browser in this, other:
                assert "Site administration" in browser.post("/admin/login/", username="root", password="first password", next="/admin/")
            assert (this.get("/devices/").count("<li>"), len(node.redis(db=db).keys(":1:*"))) == (2, 2)
            new = "a second, longer password"
            this.post("/admin/password_change/", old_password="first password", new_password1=new, new_password2=new)
            assert (this.get("/devices/").count("<li>"), this.is_inside, other.is_inside) == (1, True, False)
            this.post("/admin/logout/", form_path="/admin/")
            assert (this.is_inside, node.redis(db=db).keys(":1:*")) == (False, [])
        finally:
            server.terminate()
