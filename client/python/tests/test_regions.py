"""On three regions with default settings, trouble logs nobody out and loses no save of a user who stays."""

import os
import signal
import socket
import threading
import time
import uuid
from collections import Counter
from contextlib import ExitStack, contextmanager, suppress

import flask_site
import nodes
import pytest
import redis
from django.contrib.auth.models import User
from django.test import override_settings
from django_site import Browser

from sojourn_session.cluster import DEFAULT_TIMEOUT_S

pytestmark = pytest.mark.regions
REGIONS = ("na", "eu", "apac")
USERS_PER_FRAMEWORK = 10
ROUND_TRIP_S = 0.16


@contextmanager
def three_regions(count):
    with nodes.cluster(REGIONS, count, [f"--wan-delay={ROUND_TRIP_S * 500:.0f}ms"]) as cluster:
        # Until each region holds its lease and hears of the others' writes.
        for region, other in zip(REGIONS, REGIONS[1:] + REGIONS[:1], strict=True):
            nodes.until("the regions", lambda region=region: is_served(cluster.redis(region), "SET", region, 1))
            nodes.until("replication", lambda region=region, other=other: is_served(cluster.redis(other), "GET", region))
        yield cluster


def is_served(client, *command):
    with suppress(redis.ResponseError):
        return client.execute_command(*command)


@pytest.fixture(scope="module")
def cluster():
    with three_regions(1) as started:
        yield started


def django_in(cluster, region):
    return override_settings(SOJOURN_NODES=cluster.urls(region), SOJOURN_TIMEOUT=DEFAULT_TIMEOUT_S)


def flask_in(cluster, region):
    return flask_site.make_app(cluster.urls(region), SOJOURN_TIMEOUT=DEFAULT_TIMEOUT_S)


class Visitor:
    """Counts its page views in its session."""

    def __init__(self, client):
        self.client, self.name, self.views = client, User.objects.create(username=uuid.uuid4().hex).username, 0
        assert client.get(f"/login/{self.name}").status_code == 200

    def visit(self):
        response = self.client.get("/visit")
        if response.status_code != 200:
            return "failed"
        page = response.json() if callable(response.json) else response.json
        before, self.views = self.views, page["views"]
        return "logged out" if page["user"] != self.name else "lost save" if self.views <= before else "ok"


def log_in(cluster, region):
    app = flask_in(cluster, region)
    with django_in(cluster, region):
        makers = [lambda: Browser(raise_request_exception=False), lambda: flask_site.browser(app)] * USERS_PER_FRAMEWORK
        return [Visitor(make()) for make in makers]


@contextmanager
def traffic(cluster, what, visitors=None):
    """Users keep visiting the region na. No page may fail either."""
    visitors, outcomes, is_done = visitors or log_in(cluster, "na"), [], threading.Event()

    def browse(visitor):
        while not is_done.wait(0.5):
            started = time.monotonic()
            outcomes.append((visitor.visit(), time.monotonic() - started))

    threads = [threading.Thread(target=browse, args=[visitor]) for visitor in visitors]
    with django_in(cluster, "na"):
        [thread.start() for thread in threads]
        try:
            nodes.until("the first pages", lambda: len(outcomes) >= len(visitors))
            yield
        finally:
            is_done.set()
            [thread.join() for thread in threads]
        counts = Counter([*(outcome for outcome, _ in outcomes), *(visitor.visit() for visitor in visitors)])
    print(f"\n{what}: {len(visitors)} users, {dict(counts)}, slowest page {max(seconds for _, seconds in outcomes):.1f} s")
    assert set(counts) == {"ok"}


def test_a_rolling_restart():
    """It runs first, so that its nine nodes do not share the machine with the other tests' cluster."""
    with three_regions(3) as cluster, traffic(cluster, "rolling restart"):
        for index, node in enumerate(cluster.status()[:3]):
            os.kill(node["pid"], signal.SIGTERM)
            nodes.until("the node to stop", lambda index=index, node=node: cluster.status()[index].get("pid") != node["pid"])
            cluster.dev(f"start na-{index}")
            time.sleep(2)


def test_a_login_waits_for_no_other_region(cluster):
    def seconds(client, path):
        started = time.monotonic()
        assert client.get(path).status_code == 200
        return time.monotonic() - started

    name, app = User.objects.create(username=uuid.uuid4().hex).username, flask_in(cluster, "na")
    with django_in(cluster, "na"):
        for framework, make in ("Django", Browser), ("Flask", lambda: flask_site.browser(app)):
            for first_page in "/", "/visit":
                rounds = []
                for client in (make() for _ in range(5)):
                    rounds.append([seconds(client, path) for path in (first_page, f"/login/{name}", "/visit", "/logout")])
                # Load only adds time, so the fastest round counts.
                _, login, save, logout = (min(column) for column in zip(*rounds, strict=True))
                print(f"\n{framework} after {first_page}: login {login:.3f} s, next save {save:.3f} s, logout {logout:.3f} s", end="")
                assert login + save < ROUND_TRIP_S <= logout


def test_a_cut_of_5_s(cluster):
    with traffic(cluster, "cut"):
        for other in REGIONS[1:]:
            cluster.dev(f"wan cut na-{other}")
        time.sleep(5)
        cluster.dev("wan heal")
        time.sleep(15)


def test_a_spike(cluster):
    with traffic(cluster, "spike"):
        refused = flood(cluster.base + 1, seconds=10)
        time.sleep(5)
    print(f"the node refused {refused} commands of the flood")
    assert refused > 0, "the flood did not overload the node"


def flood(port, seconds):
    """Saves existing sessions without waiting for the replies. Returns how many saves were shed."""
    # Larger batches would count as a bulk load, which is only slowed down.
    batches = [b"".join(b"SET flood:%d:%d %s EX 600\r\n" % (number, n, b"x" * 500) for n in range(8)) for number in range(100)]
    refused, deadline = 0, time.monotonic() + seconds
    with ExitStack() as stack:
        unsent = {stack.enter_context(socket.create_connection(("127.0.0.1", port))): b"" for _ in batches}
        while time.monotonic() < deadline:
            for connection, batch in zip(unsent, batches, strict=True):
                data = unsent[connection] or batch
                with suppress(BlockingIOError):
                    unsent[connection] = data[connection.send(data, socket.MSG_DONTWAIT) :]
                with suppress(BlockingIOError):
                    refused += connection.recv(1 << 20, socket.MSG_DONTWAIT).count(b"overloaded")
            time.sleep(0.005)
    return refused


def test_a_lost_region(cluster):
    """Users of the lost region move to na, where the others stay."""
    staying, moving, app = log_in(cluster, "na"), log_in(cluster, "eu"), flask_in(cluster, "na")
    for visitor in moving[1::2]:
        visitor.client.application = app
    # They are idle for longer than replication takes.
    time.sleep(3)
    with traffic(cluster, "lost region, users who stay", staying):
        cluster.dev("kill eu-0")
        with traffic(cluster, "lost region, users who move", moving):
            time.sleep(15)
