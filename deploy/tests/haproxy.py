"""The shipped HAProxy configuration keeps users at home in a short WAN outage, and moves them in a long one. Run by haproxy.sh."""

import csv
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path

HOST = "127.0.0.1"
SHIPPED = Path(__file__).parent.parent / "haproxy/haproxy.cfg"
# Longer than the lease. The commands that cut and heal the links add to it.
SHORT_OUTAGE_S = 5
TIMEOUT_S = 60
# Offsets from the base port.
GRPC, REDIS, HTTP, BALANCER, LOCK = 0, 1, 2, 90, 98
# Nodes read SOJOURN_* variables as settings.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("SOJOURN_")}


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise AssertionError(f"{what}: expected {wanted!r}, found {found!r}")


def until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting until {what}")
        time.sleep(0.2)


def reserve_ports(stack: ExitStack) -> int:
    """Finds 300 free ports. Holding one in each hundred keeps the Node package's tests away."""
    for base in range(int(os.environ.get("BASE_PORT", 23000)), 32400, 100):
        with suppress(OSError), ExitStack() as locks:
            for region in range(3):
                locks.enter_context(socket.create_server((HOST, base + 100 * region + LOCK)))
            for offset in range(300):
                if offset % 100 != LOCK:
                    socket.create_server((HOST, base + offset)).close()
            stack.push(locks.pop_all())
            return base
    raise AssertionError("no 300 consecutive ports are free; lower BASE_PORT")


@contextmanager
def running(command: list[str], log: Path, settings: dict[str, str]) -> Iterator[None]:
    with log.open("w") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=ENVIRONMENT | settings)
    try:
        yield
    except Exception:
        print(f"--- {log.name}\n{log.read_text()}", file=sys.stderr)
        raise
    finally:
        process.terminate()
        process.wait(TIMEOUT_S)


class Deployment:
    """Three regions, and the load balancer of na."""

    def __init__(self, stack: ExitStack, binary: str, nodes: int) -> None:
        self.binary, self.nodes = binary, nodes
        self.work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.base = reserve_ports(stack)
        self.start_nodes(stack)
        self.start_balancer(stack)
        self.tls = ssl.create_default_context(cafile=self.work / "authority.pem")

    def start_nodes(self, stack: ExitStack) -> None:
        self.sojourn("certs", "init", f"--dir={self.work}")
        self.sojourn("certs", "server", "node", f"--host={HOST}", f"--dir={self.work}")
        tls = {"SOJOURN_CLIENT_TLS_CERTIFICATE": f"{self.work}/node.pem", "SOJOURN_CLIENT_TLS_KEY": f"{self.work}/node.key"}
        options = [f"--nodes={self.nodes}", f"--base-port={self.base}", f"--data-dir={self.work}/data"]
        log = self.work / "dev.log"
        stack.enter_context(running([self.binary, "dev", *options], log, tls))
        until("the nodes have started", lambda: "Ctrl-C" in log.read_text())
        status = ["region", "status", f"--node={HOST}:{self.base + HTTP}"]
        until("all regions hold leases", lambda: len(re.findall(r"serving.* yes ", self.sojourn(*status))) == 3)

    def start_balancer(self, stack: ExitStack) -> None:
        """Changes only addresses and paths, and adds a socket for statistics."""

        def server(match: re.Match[str]) -> str:
            region, node, protocol = map(int, match.groups())
            first = self.base + 100 * (region - 1) + 10 * ((node - 1) % self.nodes)
            return f"{HOST}:{first + protocol} port {first + HTTP}"

        text = SHIPPED.read_text().replace("/etc/haproxy", str(self.work))
        expect("health checks use the HTTP port", "check port 7402 " in text, True)
        text = re.sub(r"10\.77\.(\d)\.(\d):740(\d)", server, text)
        text = re.sub(r"bind :740(\d)", lambda match: f"bind {HOST}:{self.base + BALANCER + int(match[1])}", text)
        expect("addresses in use", set(re.findall(r"^ +(?:server \S+|bind) (\S*):", text, re.MULTILINE)), {HOST})
        config = self.work / "haproxy.cfg"
        config.write_text(f"{text}\nglobal\n    stats socket {self.work}/stats\n")
        stack.enter_context(running(["haproxy", "-db", "-f", str(config)], self.work / "haproxy.log", {}))
        until("all servers pass their checks", lambda: set(self.column("na", "check_status") + self.column("eu", "check_status")) == {"L7OK"})

    def sojourn(self, *words: str) -> str:
        return subprocess.check_output([self.binary, *words], stdin=subprocess.DEVNULL, env=ENVIRONMENT, text=True, timeout=TIMEOUT_S)

    @contextmanager
    def outage(self) -> Iterator[None]:
        """Cuts na off from its peers. The load balancer can still reach eu."""
        directory = f"--data-dir={self.work}/data"
        for link in "na-eu", "na-apac":
            self.sojourn("dev", "wan", "cut", link, directory)
        try:
            yield
        finally:
            self.sojourn("dev", "wan", "heal", directory)

    def column(self, region: str, name: str) -> list[str]:
        """A statistic of a region's servers, for Redis and gRPC. Empty until HAProxy has started."""
        with socket.socket(socket.AF_UNIX) as stats:
            stats.settimeout(TIMEOUT_S)
            if stats.connect_ex(f"{self.work}/stats"):
                return []
            stats.sendall(b"show stat\n")
            return [row[name] for row in csv.DictReader(stats.makefile()) if row["svname"].startswith(f"{region}-")]

    def connect(self, protocol: int = REDIS) -> ssl.SSLSocket:
        return self.tls.wrap_socket(socket.create_connection((HOST, self.base + BALANCER + protocol), TIMEOUT_S), server_hostname=HOST)

    def http_status(self, path: str) -> int:
        with closing(HTTPConnection(HOST, self.base + HTTP, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status


def send(connection: ssl.SSLSocket, command: str) -> str:
    connection.sendall(f"{command}\r\n".encode())
    with connection.makefile() as replies:
        line = replies.readline().strip()
        return replies.readline().strip() if re.fullmatch(r"\$\d+", line) else line


def shop(deployment: Deployment, key: str, is_pooled: bool, done: threading.Event) -> None:
    """Reads a cart and saves it with one more item, without retries."""
    items = 0
    with deployment.connect() as pooled:
        while not done.wait(0.2):
            with ExitStack() as visit:
                connection = pooled if is_pooled else visit.enter_context(deployment.connect())
                expect(f"GET {key}", send(connection, f"GET {key}"), str(items))
                items += 1
                expect(f"SET {key}", send(connection, f"SET {key} {items} EX 3600"), "+OK")
        expect(f"the last GET {key}", send(pooled, f"GET {key}"), str(items))


def short_outage(deployment: Deployment) -> None:
    users = {"pooled": True, "reconnecting": False}
    with deployment.connect() as connection:
        for key in users:
            expect("a login", send(connection, f"SET {key} 0 EX 3600"), "+OK")
    done = threading.Event()
    with ThreadPoolExecutor() as pool:
        shoppers = [pool.submit(shop, deployment, key, is_pooled, done) for key, is_pooled in users.items()]
        try:
            time.sleep(1)
            with deployment.outage():
                time.sleep(SHORT_OUTAGE_S)
            # Covers the recovery, and the checks that would mark a server down.
            time.sleep(7)
        finally:
            done.set()
        for shopper in shoppers:
            shopper.result()
    expect("times that na was marked down", set(deployment.column("na", "chkdown")), {"0"})
    expect("connections to eu", set(deployment.column("eu", "stot")), {"0"})
    print("short outage: no error, no lost save, and nobody left na")


def long_outage(deployment: Deployment) -> None:
    with deployment.connect() as pooled:
        expect("a login", send(pooled, "SET cart apples EX 3600"), "+OK")
        # A logout returns once another region has it, and with it the earlier writes of its shard.
        expect("a login", send(pooled, "SET {cart}other ann EX 3600"), "+OK")
        expect("a logout", send(pooled, "DEL {cart}other"), ":1")
        with deployment.outage():
            began = time.monotonic()
            until("na is marked down", lambda: set(deployment.column("na", "status")) == {"DOWN"})
            print(f"long outage: na was marked down after {time.monotonic() - began:.1f} s")
            with suppress(ConnectionError, ssl.SSLEOFError):
                expect("the reply on a connection that should be closed", send(pooled, "PING"), "")
            for path, status in {"/readyz": 503, "/readyz?scope=local": 200, "/livez": 200, "/metrics": 200}.items():
                expect(path, deployment.http_status(path), status)
            with deployment.connect() as moved, deployment.connect(GRPC):
                expect("the cart in eu", send(moved, "GET cart"), "apples")
                expect("the ended session in eu", send(moved, "GET {cart}other"), "$-1")
                expect("a save in eu", send(moved, "SET cart pears EX 3600"), "+OK")
    until("na is marked up", lambda: set(deployment.column("na", "status")) == {"UP"})
    with deployment.connect() as returned, deployment.connect(GRPC):
        expect("the cart back in na", send(returned, "GET cart"), "pears")
    expect("connections to eu, for Redis and gRPC", deployment.column("eu", "stot"), ["1", "1"])
    print("long outage: users moved to eu, and new connections returned to na")


def main() -> None:
    # Unwinds, so that the servers stop too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with ExitStack() as stack:
        deployment = Deployment(stack, sys.argv[1], int(sys.argv[2]))
        short_outage(deployment)
        long_outage(deployment)
    print("passed")


if __name__ == "__main__":
    main()
