"""Sends commands to the nodes of one region, and retries them."""

import itertools
import logging
import random
import re
import time
from collections.abc import Callable, Sequence
from typing import Any

from .errors import NodeError, RefusedError, SojournError, UnavailableError
from .node import Command, Node

logger = logging.getLogger("sojourn_session")

#: Outlasts a region failover.
DEFAULT_TIMEOUT_S = 30.0
#: A working node answers within this time, if only with an error. Behind a load balancer, a PING may reach another node.
ATTEMPT_TIMEOUT_S = 12.0
AVOID_S = 30.0
BACKOFF_MAX_S = 1.5

#: A healthy node has refused the command without executing it. The codes of these errors differ between versions.
_SHED = re.compile(r"\w+ (overloaded|rate limit exceeded|max number of clients|.* has reached the limit of \d+ connections)")
#: The same command may succeed later. A script runs out of time if its node is paused.
_TRANSIENT = ("CLUSTERDOWN ", "TRYAGAIN ", "NOREPLICAS ", "INDOUBT ", "LOADING ", "ERR the script ran longer")


class Cluster:
    def __init__(self, urls: str | Sequence[str], timeout: float = DEFAULT_TIMEOUT_S) -> None:
        urls = urls.split(",") if isinstance(urls, str) else urls
        if not isinstance(urls, list | tuple) or not urls or not all(isinstance(url, str) for url in urls):
            raise ValueError('SOJOURN_NODES must list the nodes of this region, such as ["redis://127.0.0.1:7401"]')
        if not isinstance(timeout, int | float) or not timeout > 0:
            raise ValueError("SOJOURN_TIMEOUT must be a positive number of seconds")
        self.nodes = [Node(url.strip()) for url in urls]
        self.timeout = timeout
        self._turns = itertools.count(random.randrange(len(self.nodes)))

    def send(self, *command: str | bytes | int) -> Any:
        """Runs a command that is safe to repeat."""
        return self.run(lambda _doubts: command)

    def run(self, command: Callable[[int], Command]) -> Any:
        """Asks for each attempt's command, given how many earlier attempts have failed but may have been applied."""
        deadline = time.monotonic() + self.timeout
        suspects: list[Node] = []
        doubts = attempts = 0
        while True:
            node = self._choose(suspects)
            try:
                reply = node.send(command(doubts), min(deadline, time.monotonic() + ATTEMPT_TIMEOUT_S))
            except (NodeError, RefusedError) as error:
                if isinstance(error, RefusedError) and not (str(error).startswith(_TRANSIENT) or _SHED.match(str(error))):
                    raise _explained(error, node) from None
                failure: SojournError = error
            else:
                node.avoid_until = 0
                # A node that is cut off from its peers still answers a PING.
                for suspect in suspects:
                    if suspect is not node:
                        _avoid(suspect, failure)
                return reply

            doubts += _may_be_applied(failure)
            if isinstance(failure, NodeError):
                _avoid(node, failure)
            if not _SHED.match(str(failure)):
                suspects.append(node)
            pause = _backoff(failure, attempts)
            attempts += 1
            time.sleep(max(min(pause, deadline - time.monotonic()), 0))
            if time.monotonic() >= deadline:
                raise UnavailableError(f"Sojourn did not answer within {self.timeout:g} s ({failure}); run `sojourn doctor`") from failure

    def _choose(self, suspects: list[Node]) -> Node:
        """The nodes take turns, except those that have failed this command or an earlier one."""
        now = time.monotonic()
        ranks = [(suspects.count(node), node.avoid_until if node.avoid_until > now else 0) for node in self.nodes]
        best = min(ranks)
        candidates = [node for node, rank in zip(self.nodes, ranks, strict=True) if rank == best]
        return candidates[next(self._turns) % len(candidates)]


def _avoid(node: Node, failure: SojournError) -> None:
    now = time.monotonic()
    if node.avoid_until <= now:
        logger.warning("avoiding Sojourn node %s for %g s: %s", node.address, AVOID_S, failure)
    node.avoid_until = now + AVOID_S


def _may_be_applied(failure: SojournError) -> bool:
    if isinstance(failure, NodeError):
        return failure.was_sent
    text = str(failure)
    return text.endswith("(outcome unknown)") or not (_SHED.match(text) or text.endswith("(not applied)"))


def _backoff(failure: SojournError, attempts: int) -> float:
    first = 0.01 if isinstance(failure, NodeError) else 0.1
    return min(first * 2.0 ** min(attempts, 10), BACKOFF_MAX_S) * random.uniform(0.5, 1)


def _explained(error: RefusedError, node: Node) -> RefusedError:
    if error.code == "MOVED":
        return RefusedError(f"MOVED {node.address} is in Redis Cluster mode; this package needs resp.cluster = false")
    return error
