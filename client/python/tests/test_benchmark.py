"""A page view costs at most 10 % more than with Django's own Redis backend.

The cost is the CPU time of this process and of the node together, which other load changes far less than it changes latency.
"""

import statistics
import time
from pathlib import Path

import pytest
from django.contrib.sessions.backends import cache
from django.test import override_settings
from django_site import Browser
from test_compatibility import caches

pytestmark = pytest.mark.benchmark
ROUNDS = 9
PAGES = 300


def cpu_seconds(pid):
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


@pytest.mark.parametrize("path", ["/", "/visit"], ids=["reading", "saving"])
def test_a_page_view(node, configure, user, path):
    (url,), (process,) = node.urls(db=node.namespace("--framework django")), node.status()
    configure(SOJOURN_NODES=url, CACHES=caches(url))
    engines = {"Django": cache.__name__, "package": "sojourn_session.django"}
    costs = {name: [] for name in engines}
    for _ in range(ROUNDS):
        for name, engine in engines.items():
            with override_settings(SESSION_ENGINE=engine):
                browser = Browser().log_in(user)
                browser.run(lambda request: request.session.update({"cart": [f"item {number}" for number in range(30)]}))
                application, server = time.process_time(), cpu_seconds(process["pid"])
                for _ in range(PAGES):
                    assert browser.get(path).json()["user"] == user.username
                costs[name].append((time.process_time() - application, cpu_seconds(process["pid"]) - server))

    for name, rounds in costs.items():
        application, server = (statistics.median(column) / PAGES * 1e6 for column in zip(*rounds, strict=True))
        print(f"\n{path} with {name}: application {application:.0f} µs, node {server:.0f} µs", end="")
    ratio = statistics.median(sum(ours) / sum(theirs) for ours, theirs in zip(costs["package"], costs["Django"], strict=True))
    print(f"\npackage / Django: {ratio:.2f}")
    assert ratio <= 1.1
