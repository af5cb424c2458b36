"""Follows pages of the manual as a reader would. "The manual" in docs/internals/testing.md has the conventions; manual.sh runs this."""

import os
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.error
import urllib.parse
import urllib.request
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BINARY = os.environ["SOJOURN_BIN"]
TIMEOUT_S = 300
FIRST_PORT = 7400
# The application's port, and one that keeps other tests away from a killed node's, as in client/node/test/cluster.mjs.
SITE, LOCK = 90, 98


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


def reserve_ports(stack):
    """The first of 300 free ports, which stay reserved until `stack` closes."""
    for base in range(20_000, 23_000, 300):
        with ExitStack() as locks:
            try:
                for first in range(base, base + 300, 100):
                    locks.enter_context(socket.create_server(("127.0.0.1", first + LOCK)))
                    for offset in set(range(100)) - {LOCK}:
                        socket.create_server(("127.0.0.1", first + offset)).close()
            except OSError:
                continue
            stack.push(locks.pop_all())
            return base
    raise AssertionError("no free ports")


def blocks(page, start=None, end=None):
    """The language and text of each fenced block, from one heading up to another."""
    text = (ROOT / page).read_text()
    text = text[text.index(f"\n## {start}\n") if start else 0 : text.index(f"\n## {end}\n") if end else None]
    found = re.findall(r"^```(\w+)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    assert any(language == "sh" for language, _ in found), f"{page} has no commands"
    return found


def checked(line):
    """Shell code that runs a line, and exits unless it does what its comment says."""
    comment = line.partition(" # ")[2]
    conditions = ["[ $? != 0 ]" if comment.startswith("fails") else "[ $? = 0 ]"]
    if expected := re.search(r"(prints|names) (.*)", comment):
        conditions.append(f"grep -qF -- {shlex.quote(expected[2])} output")
    # `--password` reads its standard input.
    run = f"echo {shlex.quote('$ ' + line)}\n{{ {line}\n}} >output 2>&1 <<<a-long-password\n"
    return run + " && ".join(conditions) + " || { cat output; exit 1; }\n"


class Browser:
    def __init__(self, port):
        self._origin = f"http://127.0.0.1:{port}"
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())

    def open(self, path, form=None):
        body = None if form is None else urllib.parse.urlencode(form).encode()
        with self._opener.open(self._origin + path, body, timeout=TIMEOUT_S) as response:
            return response.read().decode()


class Reader(unittest.TestCase):
    """Each test has a new cluster and an empty project."""

    cluster = ("--regions", "na", "--nodes", "3")

    def setUp(self):
        self.stack = self.enterContext(ExitStack())
        self.project = Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        self.base = reserve_ports(self.stack)
        (self.project / "bin").mkdir()
        (self.project / "bin/sojourn").symlink_to(BINARY)
        # Nodes read SOJOURN_* variables as settings.
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("SOJOURN_")}
        self.env["PATH"] = f"{self.project}/bin:{self.project}/venv/bin:{self.env['PATH']}"
        self.start(f"sojourn dev --base-port {self.base} {' '.join(self.cluster)}", lambda log: "Ctrl-C" in log)
        self.env |= {"SOJOURN_NODE": f"127.0.0.1:{self.base + 2}", "PORT": str(self.base + SITE), "npm_config_audit": "false"}
        # Installing pip into each environment and compiling the packages would take longer than the tests.
        (self.project / "bin/pip").symlink_to(Path(sys.executable).with_name("pip"))
        self.env |= {"PIP_PYTHON": str(self.project / "venv"), "PIP_COMPILE": "false", "PIP_DISABLE_PIP_VERSION_CHECK": "1"}

    def start(self, command, is_ready):
        log = self.project / f"{command.split()[0]}.log"
        with log.open("w") as output:
            process = subprocess.Popen(
                ["bash", "-c", f"exec {command}"], cwd=self.project, env=self.env, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
        self.stack.callback(process.wait)
        self.stack.callback(process.terminate)
        until(command, lambda: process.poll() is not None or is_ready(log.read_text()))
        self.assertIsNone(process.poll(), log.read_text())

    def shell(self, script):
        done = subprocess.run(["bash", "-c", script], cwd=self.project, env=self.env, capture_output=True, text=True, timeout=TIMEOUT_S)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def localised(self, text):
        text = re.sub(r"(?<=[: ])7[4-6]\d\d\b", lambda port: str(int(port[0]) - FIRST_PORT + self.base), text)
        return text.replace("/path/to/sojourn", str(ROOT))

    def script(self, commands):
        return "".join(checked(line) for line in self.localised(commands).splitlines())

    def follow(self, steps):
        """Runs commands, and appends other blocks to the file that their first line names."""
        script = ""
        for language, text in steps:
            if language == "sh":
                script += self.script(text)
            else:
                name = re.match(r"(#|//|;) (\S+)\n", text)[2]
                script += f"printf %s {shlex.quote(self.localised(text))} >>{name}\n"
        self.shell(script)


class Tutorial(Reader):
    cluster = ()

    def test_every_step(self):
        self.follow(blocks("docs/start/tutorial.md"))


class Commands(Reader):
    """Pages whose application is not run here."""

    cluster = ("--regions", "na", "--nodes", "1")

    def follow_commands(self, page):
        self.follow(block for block in blocks(page) if block[0] == "sh")

    def test_users(self):
        self.follow_commands("docs/reference/users.md")

    def test_laravel(self):
        self.follow_commands("docs/frameworks/laravel.md")

    def test_php(self):
        self.follow_commands("docs/frameworks/php.md")

    def test_rust(self):
        self.follow_commands("docs/frameworks/rust.md")

    def test_spring(self):
        self.follow_commands("docs/frameworks/spring.md")


class Site(Reader):
    """An application whose /login logs user 1 in, and whose / names the visitor's user."""

    def write(self, name, text):
        with (self.project / name).open("a") as file:
            file.write(text)

    def serve(self, command):
        def is_listening(_log):
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.base + SITE)) == 0

        self.start(command, is_listening)

    def assert_logs_out_everywhere(self, log_out):
        browsers = [Browser(self.base + SITE) for _ in range(2)]
        # The second round shows that a browser can log in again with the cookie of an ended session.
        for _ in range(2):
            for browser in browsers:
                browser.open("/login")
            self.assertEqual([browser.open("/") for browser in browsers], ["1", "1"])
            log_out(browsers[0])
            self.assertEqual([browser.open("/") for browser in browsers], ["nobody", "nobody"])

    def by_route(self, path):
        return lambda browser: browser.open(path, form={})

    def by_command(self, steps):
        [command] = [text for _, text in steps if re.search("SOJOURN.REVOKE|session revoke", text)]
        return lambda _browser: self.shell(self.script(command))


class Django(Site):
    URLS = """
from django.contrib import auth
from django.http import HttpResponse

def log_in(request):
    auth.login(request, auth.get_user_model().objects.get_or_create(username="ada")[0])
    return HttpResponse()

def show(request):
    return HttpResponse(request.user.pk or "nobody")

urlpatterns += [path("", show, name="login"), path("login", log_in)]
"""

    def build(self, steps):
        self.shell(
            "set -e; python3 -m venv --without-pip venv; pip install django; django-admin startproject shop .; python manage.py migrate\n"
            "ln -s shop/settings.py shop/urls.py ."
        )
        self.write("settings.py", 'MIDDLEWARE.remove("django.middleware.csrf.CsrfViewMiddleware")\n')
        self.write("urls.py", self.URLS)
        self.follow(steps)
        self.serve("python manage.py runserver --noreload 127.0.0.1:$PORT")

    def test_the_readme(self):
        self.build(steps := blocks("README.md"))
        self.assert_logs_out_everywhere(self.by_command(steps))

    def test_with_the_package(self):
        self.build(blocks("docs/frameworks/django.md", end="Without the package"))
        self.assert_logs_out_everywhere(self.by_route("/logout-everywhere/"))

    def test_without_the_package(self):
        self.build(steps := blocks("docs/frameworks/django.md", start="Without the package"))
        self.assert_logs_out_everywhere(self.by_command(steps))


class Flask(Site):
    APP = """
import flask
import flask_login

app = flask.Flask(__name__)
app.secret_key = "test"

class User(flask_login.UserMixin):
    def __init__(self, id):
        self.id = id

flask_login.LoginManager(app).user_loader(User)
app.add_url_rule("/login", "login", lambda: str(flask_login.login_user(User("1"))))
app.add_url_rule("/", "show", lambda: flask_login.current_user.get_id() or "nobody")
"""

    def check(self, steps):
        self.shell("python3 -m venv --without-pip venv && pip install Flask Flask-Login")
        self.write("app.py", self.APP)
        self.follow(steps)
        self.serve("flask run --port $PORT")
        self.assert_logs_out_everywhere(self.by_route("/logout-everywhere"))

    def test_with_the_package(self):
        self.check(blocks("docs/frameworks/flask.md", end="Without the package"))

    def test_without_the_package(self):
        self.check(blocks("docs/frameworks/flask.md", start="Without the package"))


class Express(Site):
    ROUTES = """
passport.serializeUser((user, done) => done(null, user));
passport.deserializeUser((user, done) => done(null, user));
app.use(passport.session());
app.get("/login", (request, response, next) => request.login("1", (error) => (error ? next(error) : response.end())));
app.get("/", (request, response) => response.send(request.user ?? "nobody"));
app.listen(Number(process.env.PORT), "127.0.0.1");
"""

    def build(self, steps):
        self.shell("npm init --yes && npm install express@5 passport@0.7")
        self.write("app.mjs", 'import express from "express";\nimport passport from "passport";\nconst app = express();\n')
        self.follow(steps)
        self.write("app.mjs", self.ROUTES)
        self.serve("node app.mjs")

    def test_with_the_package(self):
        self.build(blocks("docs/frameworks/express.md", end="With connect-redis"))
        self.assert_logs_out_everywhere(self.by_route("/logout-everywhere"))

    def test_with_connect_redis(self):
        self.build(steps := blocks("docs/frameworks/express.md", start="With connect-redis"))
        self.assert_logs_out_everywhere(self.by_command(steps))


class Php(Site):
    PAGES = """
if ($_SERVER['REQUEST_URI'] === '/login') {
    $_SESSION['user_id'] = 1;
}
echo $_SESSION['user_id'] ?? 'nobody';
"""

    def test_the_page(self):
        self.write("session.php", "<?php\n")
        self.follow(steps := blocks("docs/frameworks/php.md"))
        self.write("session.php", self.PAGES)
        self.serve("php -c php.ini -d display_errors=0 -S 127.0.0.1:$PORT session.php")
        self.assert_logs_out_everywhere(self.by_command(steps))

        browser = Browser(self.base + SITE)
        browser.open("/login")
        self.shell("sojourn dev kill na")
        self.assertRaises(urllib.error.HTTPError, browser.open, "/")
        self.shell("sojourn dev start na")
        self.assertEqual(browser.open("/"), "1", "an outage logged the user out")


if __name__ == "__main__":
    unittest.main()
