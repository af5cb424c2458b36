"""The package's exceptions. None of them means that a session is missing."""


class SojournError(Exception):
    """A session operation has failed."""


class UnavailableError(SojournError):
    """The timeout has passed. A write may have been applied."""


class ConflictError(SojournError):
    """An interrupted save met another request's changes, and may not be stored in full."""


class RefusedError(SojournError):
    """An error reply of the server. The message begins with its code, such as `WRONGPASS`."""

    @property
    def code(self) -> str:
        return str(self).partition(" ")[0]

    @property
    def is_unsupported(self) -> bool:
        """Whether the command needs a later server, a finalized upgrade or a finished migration."""
        return str(self).startswith(("ERR unknown command", "ERR this request needs"))

    @property
    def is_without_users(self) -> bool:
        """Whether the namespace cannot read users, and the server has found no session that states one."""
        return "cannot find its sessions' users" in str(self)


class EndedError(SojournError):
    """The session has ended or got another id since it was loaded. The framework adapters handle this."""


class NodeError(SojournError):
    """A node did not answer. The cluster handles this."""

    def __init__(self, message: str, *, was_sent: bool) -> None:
        super().__init__(message)
        self.was_sent = was_sent
