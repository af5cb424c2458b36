"""Real nodes for the tests."""

import json
import os
import socket
import subprocess
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import redis

#: A time limit that a saturated machine does not reach.
PATIENCE_S = 120
FIRST_PORT = int(os.environ.get("BASE_PORT", 20_000))
#: Nodes read SOJOURN_* variables as settings.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("SOJOURN_")}


def sojourn(*words, stdin=""):
    done = subprocess.run([os.environ["SOJOURN_BIN"], *map(str, words)], env=ENVIRONMENT, input=stdin, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def until(what, condition):
    deadline = time.monotonic() + PATIENCE_S
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)
    return result


class Nodes:
    def __init__(self, base, directory, regions, count):
        self.base, self.directory, self.regions, self.count = base, directory, regions, count
        self._databases = iter(range(1, 1000))

    def urls(self, region="na", db=0):
        first = self.base + 100 * self.regions.index(region) + 1
        return [f"redis://127.0.0.1:{first + 10 * node}/{db}" for node in range(self.count)]

    def redis(self, region="na", db=0):
        return redis.Redis.from_url(self.urls(region, db)[0], socket_timeout=PATIENCE_S, protocol=2)

    def admin(self, line, stdin=""):
        return sojourn(*line.split(), "--node", f"127.0.0.1:{self.base + 2}", stdin=stdin)

    def dev(self, line):
        return sojourn("dev", *line.split(), "--data-dir", self.directory)

    def status(self):
        return json.loads(self.dev("status -o json"))

    def namespace(self, flags=""):
        """Creates one, and returns its database number."""
        db = 100 + next(self._databases)
        self.admin(f"namespace create test{db} --db {db} {flags}")
        return db


@contextmanager
def cluster(regions=("na",), count=1, flags=()):
    with _ports(len(regions)) as base, tempfile.TemporaryDirectory() as directory:
        words = ["dev", f"--regions={','.join(regions)}", f"--nodes={count}", f"--base-port={base}", f"--data-dir={directory}", *flags]
        with _running(words, "Ctrl-C"):
            yield Nodes(base, directory, regions, count)


@contextmanager
def single_node(flags):
    """One node, with flags that `dev` does not have."""
    with _ports(1) as base, tempfile.TemporaryDirectory() as directory:
        listen = [f"--listen-{name}=127.0.0.1:{base + offset}" for offset, name in enumerate(["grpc", "resp", "http", "peers"])]
        with _running(["serve", f"--node-data-dir={directory}", *listen, *flags], " ready"):
            yield Nodes(base, directory, ("na",), 1)


@contextmanager
def _running(words, ready_text):
    with tempfile.NamedTemporaryFile() as log:
        process = subprocess.Popen([os.environ["SOJOURN_BIN"], *words], env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            until("the nodes to start", lambda: ready_text in Path(log.name).read_text() or process.poll() is not None)
            assert process.poll() is None, Path(log.name).read_text()
            yield
        finally:
            process.terminate()
            process.wait(PATIENCE_S)


@contextmanager
def _ports(hundreds):
    """Finds free ports. Like the Node package's tests, it holds port 98 of each hundred, so that no other test takes them."""
    for base in range(FIRST_PORT, FIRST_PORT + 1000 - 100 * (hundreds - 1), 100):
        with ExitStack() as locks:
            try:
                for first in range(base, base + 100 * hundreds, 100):
                    locks.enter_context(socket.create_server(("127.0.0.1", first + 98)))
                    for offset in (*range(24), 99):
                        socket.create_server(("127.0.0.1", first + offset)).close()
            except OSError:
                continue
            yield base
            return
    raise RuntimeError("no free ports: set BASE_PORT")
