"""Finds wrong addresses and namespace settings, for Django's system checks and `flask sojourn check`."""

import secrets
import time
from dataclasses import dataclass

from .errors import NodeError, RefusedError
from .node import NODE_TIMEOUT_S, Command, Node
from .server import ServerBackend
from .store import Store


@dataclass(frozen=True)
class Problem:
    #: "E" and a number for an error, "W" for a warning.
    code: str
    message: str
    fix: str


def diagnose(store: Store, framework: str, *, has_default_format: bool) -> list[Problem]:
    """Unreachable nodes are only warnings, so that management commands work on a build machine and during an outage."""
    if not isinstance(store.backend, ServerBackend):
        return []
    problems: list[Problem] = []
    working: dict[Node, dict[str, str]] = {}
    for node in store.backend.cluster.nodes:
        match _examine(node):
            case Problem() as problem:
                problems.append(problem)
            case info:
                working[node] = info
    if len({info["sojourn_namespace"] for info in working.values()}) > 1:
        fix = "Give all URLs the same user and database number, and list the nodes of one cluster."
        problems.append(Problem("E005", "The URLs in SOJOURN_NODES select different namespaces.", fix))
    elif len(regions := sorted({info["sojourn_region"] for info in working.values()})) > 1:
        fix = "List only the nodes of this application's own region."
        problems.append(Problem("W002", f"SOJOURN_NODES has nodes of several regions: {', '.join(regions)}.", fix))
    if working and (found := _probe(next(iter(working)), store, framework, has_default_format)):
        problems.append(found)
    return problems


def namespace_of(node: Node) -> str | None:
    """Identifies a URL's cluster and namespace, whichever node or load balancer it names."""
    info = _examine(node)
    return None if isinstance(info, Problem) else info["sojourn_namespace"]


def _examine(node: Node) -> Problem | dict[str, str]:
    try:
        text = _ask(node, ("INFO", "server", "cluster")).decode(errors="replace")
    except NodeError as error:
        fix = "Start the node, or correct its URL: use the port for Redis clients (7401 by default), and rediss:// with TLS."
        return Problem("W001", f"No Sojourn node answers at {error}", fix)
    except RefusedError as error:
        if error.code in ("WRONGPASS", "NOAUTH", "NOPERM") or "DB index" in str(error):
            fix = "Correct the user, password and database number in its URL; see `sojourn user list` and `sojourn namespace list`."
            return Problem("E002", f"{node.address} refuses the connection: {error}", fix)
        return Problem("W001", f"{node.address} is not ready: {error}", "Run `sojourn doctor`.")
    info = dict(line.split(":", 1) for line in text.splitlines() if ":" in line)
    if "sojourn_namespace" not in info or "sojourn_region" not in info:
        return Problem("E003", f"{node.address} is not a Sojourn node.", "Name nodes of Sojourn 0.6.0 or later in SOJOURN_NODES.")
    if info.get("cluster_enabled") == "1":
        return Problem("E004", f"{node.address} is in Redis Cluster mode.", "Set `resp.cluster = false` on the node.")
    return info


def _probe(node: Node, store: Store, framework: str, has_default_format: bool) -> Problem | None:
    """Redis clients cannot read a namespace's settings, so this tries them out with a key that expires by itself."""
    user = f"sojourn-check-{secrets.token_hex(8)}"
    try:
        _ask(node, ("SET", user, store.codec.dumps({store.user_field: user}), "EX", 60))
    except NodeError:
        return None
    except RefusedError as error:
        fix = "Grant write access (`sojourn user set USER --grant NAME:write`), and check `sojourn namespace show NAME` for foreign_ids."
        return Problem("W003", f"The namespace does not accept a session: {error}", fix)
    try:
        if not has_default_format or _ask(node, ("SOJOURN.SESSIONS", user)):
            return None
    except (NodeError, RefusedError) as error:
        if not (isinstance(error, RefusedError) and error.is_without_users):
            return None
    message = "The namespace cannot read the user of a session that another backend has saved, so revocations miss such sessions."
    return Problem("W004", message, f"Run `sojourn namespace set NAME --framework {framework} --user-path {store.user_field}`.")


def _ask(node: Node, command: Command) -> bytes:
    reply: bytes = node.send(command, time.monotonic() + NODE_TIMEOUT_S)
    return reply
