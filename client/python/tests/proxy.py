"""Stands between the package and a real node, and disturbs chosen commands."""

import socket
import threading
from contextlib import suppress
from urllib.parse import urlsplit


class Proxy:
    def __init__(self, url):
        target = urlsplit(url)
        self._target = (target.hostname, target.port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._faults = []
        self.url = f"redis://127.0.0.1:{self._listener.getsockname()[1]}{target.path}"
        #: While set, connections are accepted but nothing is answered.
        self.is_frozen = False
        self.commands = []
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        assert not self._faults, "a command that was to be disturbed never came"

    def on(self, name, fault):
        """Calls `fault(forward)` for the next such command. It returns the reply, or None to hang up."""
        self._faults.append((name, fault))

    def lose_reply(self, name, meanwhile=lambda: None):
        def fault(forward):
            forward()
            meanwhile()

        self.on(name, fault)

    def hold(self, name, meanwhile=lambda: None):
        """Hangs up without passing the command on. The result delivers it late, and returns the reply."""
        held = []

        def fault(forward):
            held.append(forward)
            meanwhile()

        self.on(name, fault)
        return lambda: held[0]()

    def _accept(self):
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self._listener.accept()[0]], daemon=True).start()

    def _serve(self, client):
        requests, node = client.makefile("rb"), socket.create_connection(self._target).makefile("rwb")
        with client, requests, suppress(OSError):
            while request := _read(requests):

                def forward(request=request):
                    node.write(request)
                    node.flush()
                    return _read(node)

                name = request.split(b"\r\n")[2].decode()
                self.commands.append(name)
                if self.is_frozen:
                    continue
                is_disturbed = self._faults and self._faults[0][0] == name
                reply = self._faults.pop(0)[1](forward) if is_disturbed else forward()
                if reply is None:
                    return
                client.sendall(reply)


def _read(stream):
    """One RESP2 message."""
    line = stream.readline()
    if line[:1] == b"*":
        return line + b"".join(_read(stream) for _ in range(int(line[1:])))
    return line + stream.read(int(line[1:]) + 2) if line[:1] == b"$" and int(line[1:]) >= 0 else line
