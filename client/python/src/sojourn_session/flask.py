"""The Flask extension. It reads Flask-Session's settings, and shares its cookies, keys and values."""

import secrets
from typing import Any

import click
from flask import Flask, Request, Response, current_app, has_request_context, request
from flask import session as current_session
from flask.cli import AppGroup
from flask.sessions import SessionInterface, SessionMixin
from flask_session.base import MsgSpecSerializer, ServerSideSession
from flask_session.defaults import Defaults
from itsdangerous import BadSignature, Signer

from .backend import Device, EndReason
from .cluster import DEFAULT_TIMEOUT_S, logger
from .codec import Codec
from .diagnosis import diagnose
from .errors import EndedError
from .store import Baseline, Store, browser_labels, connect

__all__ = ["Sojourn"]


class Sojourn:
    """Stores an application's sessions in the nodes of `SOJOURN_NODES`."""

    def __init__(self, app: Flask | None = None) -> None:
        if app is not None:
            self.init_app(app)

    def init_app(self, app: Flask) -> None:
        app.session_interface = SojournSessionInterface(app)
        app.extensions["sojourn"] = self
        app.cli.add_command(_commands)

    def devices(self) -> list[Device]:
        """The sessions of this request's user, newest first."""
        return _store().backend.devices(_current_user(), _current_key())

    def log_out_device(self, handle: str) -> bool:
        """Ends the session with this handle, if it belongs to this request's user."""
        return _store().backend.log_out_device(_current_user(), handle)

    def log_out_others(self) -> int:
        """Ends the sessions of this request's user in all regions, except this one."""
        return _store().backend.log_out_others(_current_user(), _current_key())

    def password_changed(self) -> None:
        """Ends the user's other sessions, and gives this one a new id, in case its cookie was stolen too."""
        self.log_out_others()
        _interface().regenerate(_session())

    def revoke(self, user_id: str | int) -> int:
        """Ends all sessions of a user in all regions. Needs only an application context."""
        return _store().backend.revoke(str(user_id))

    def end_reason(self) -> EndReason | None:
        """Why the session of this request's cookie is missing. None if there is no cookie, or the session exists."""
        missing_id = _session().missing_id
        return _store().end_reason(missing_id) if missing_id else None


class SojournSession(ServerSideSession):
    sid: str
    #: None until the session is stored. Its id differs from `sid` while a change of id is pending.
    baseline: Baseline | None = None
    #: The id in the request's cookie, if it has no session.
    missing_id: str | None = None


class SojournSessionInterface(SessionInterface):
    def __init__(self, app: Flask) -> None:
        def setting(name: str) -> Any:
            return app.config.get(name, getattr(Defaults, name))

        prefix, id_bytes = setting("SESSION_KEY_PREFIX"), setting("SESSION_ID_LENGTH")
        self.permanent = setting("SESSION_PERMANENT")
        self.use_signer = setting("SESSION_USE_SIGNER")
        #: Replace it for another format, as with Flask-Session.
        self.serializer: Any = MsgSpecSerializer(app, setting("SESSION_SERIALIZATION_FORMAT"))
        self.store = Store(
            backend=connect(app.config.get("SOJOURN_NODES", ()), app.config.get("SOJOURN_TIMEOUT", DEFAULT_TIMEOUT_S)),
            codec=Codec(lambda fields: self.serializer.encode(fields), lambda value: self.serializer.decode(value)),
            key_of=lambda session_id: prefix + session_id,
            new_id=lambda: secrets.token_urlsafe(id_bytes),
            lifetime=lambda _fields: int(app.permanent_session_lifetime.total_seconds()),
            user_field=app.config.get("SOJOURN_USER_FIELD", "_user_id"),
        )

    def open_session(self, app: Flask, request: Request) -> SojournSession:
        session_id = self._id_in_cookie(app, request)
        if session_id and (loaded := self.store.load(session_id)):
            session = SojournSession(loaded.fields, sid=session_id)
            session.baseline = loaded.baseline
        else:
            session = SojournSession(sid=self.store.new_id(), permanent=self.permanent)
            session.missing_id = session_id
        return session

    def regenerate(self, session: SojournSession) -> None:
        """Changes the session's id when it is saved. A login or logout does that by itself."""
        session.sid = self.store.new_id()
        session.modified = True

    def save_session(self, app: Flask, session: SessionMixin, response: Response) -> None:
        # Flask also calls this for the error page of a request whose session could not be opened.
        if not isinstance(session, SojournSession):
            return
        if session.accessed:
            response.vary.add("Cookie")
        if not session:
            if session.modified:
                self._delete(app, session, response)
        elif session.modified or app.config["SESSION_REFRESH_EACH_REQUEST"]:
            self._save(app, session, response)

    def _save(self, app: Flask, session: SojournSession, response: Response) -> None:
        store, baseline, fields = self.store, session.baseline, dict(session)
        labels = browser_labels(request.headers.get("User-Agent", "") if has_request_context() else "")
        try:
            if baseline is None:
                saved = store.create(fields, labels, session.sid)
            elif session.sid != baseline.id:
                saved = store.change_id(baseline, fields, labels, session.sid)
            elif store.user_of(fields) != store.user_of(store.fields_of(baseline)):
                saved = store.change_id(baseline, fields, labels)
            else:
                saved = store.save(baseline, fields, labels)
        except EndedError:
            # The cookie is left alone: another response may have replaced it.
            logger.info("not saving a session that has ended during its request")
            return
        session.baseline, session.sid = saved, saved.id
        if self.should_set_cookie(app, session) or baseline is None or baseline.id != saved.id:
            value = self._signer(app).sign(saved.id).decode() if self.use_signer else saved.id
            response.set_cookie(self.get_cookie_name(app), value, expires=self.get_expiration_time(app, session), **self._attributes(app))
            response.vary.add("Cookie")

    def _delete(self, app: Flask, session: SojournSession, response: Response) -> None:
        if session.baseline:
            self.store.delete(session.baseline.id)
        response.delete_cookie(self.get_cookie_name(app), **self._attributes(app))
        response.vary.add("Cookie")

    def _id_in_cookie(self, app: Flask, request: Request) -> str | None:
        cookie = request.cookies.get(self.get_cookie_name(app))
        try:
            return self._signer(app).unsign(cookie).decode() if cookie and self.use_signer else cookie
        except BadSignature:
            return None

    def _signer(self, app: Flask) -> Signer:
        if not app.secret_key:
            raise RuntimeError("SESSION_USE_SIGNER needs a key: set SECRET_KEY")
        return Signer([*(app.config.get("SECRET_KEY_FALLBACKS") or ()), app.secret_key], salt="flask-session", key_derivation="hmac")

    def _attributes(self, app: Flask) -> dict[str, Any]:
        return {
            "domain": self.get_cookie_domain(app),
            "path": self.get_cookie_path(app),
            "httponly": self.get_cookie_httponly(app),
            "secure": self.get_cookie_secure(app),
            "samesite": self.get_cookie_samesite(app),
        }


_commands = AppGroup("sojourn", help="Commands for the session store.")


@_commands.command("check")
def _check() -> None:
    """Check SOJOURN_NODES and the namespace's settings."""
    problems = diagnose(_store(), "flask", has_default_format=isinstance(_interface().serializer, MsgSpecSerializer))
    for problem in problems:
        click.echo(f"sojourn.{problem.code}: {problem.message}\n    {problem.fix}")
    if problems:
        raise click.exceptions.Exit(1)
    click.echo("No problems found.")


def _interface() -> SojournSessionInterface:
    if not isinstance(current_app.session_interface, SojournSessionInterface):
        raise RuntimeError("this application does not store its sessions in Sojourn: call Sojourn(app), and remove Session(app)")
    return current_app.session_interface


def _store() -> Store:
    return _interface().store


def _session() -> SojournSession:
    _interface()
    session: SojournSession = current_session._get_current_object()  # type: ignore[attr-defined]
    return session


def _current_user() -> str:
    if user := _store().user_of(_session()):
        return user
    raise RuntimeError(f"the session has no {_store().user_field!r}: require a login for this view, or set SOJOURN_USER_FIELD")


def _current_key() -> str:
    session = _session()
    return _store().key_of(session.baseline.id if session.baseline else session.sid)
