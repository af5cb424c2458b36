"""The Flask extension. It reads Flask-Session's settings, and shares its cookies, keys and values."""

import secrets
from contextlib import suppress
from typing import Any

import click
from flask import Flask, Request, Response, current_app, has_request_context, request
from flask import session as current_session
from flask.cli import AppGroup
from flask.sessions import SessionInterface, SessionMixin
from flask_session.base import MsgSpecSerializer, ServerSideSession
from flask_session.defaults import Defaults
from itsdangerous import BadSignature, Signer

from . import users
from .backend import Device, EndReason
from .cluster import DEFAULT_TIMEOUT_S, logger
from .codec import Codec
from .diagnosis import diagnose
from .errors import EndedError, SojournError
from .store import INTERIM_SUFFIX, Baseline, Store, browser_labels, connect

__all__ = ["Sojourn"]

_REFRESH = "SESSION_REFRESH_EACH_REQUEST"


class Sojourn:
    """Stores an application's sessions in the nodes of `SOJOURN_NODES`."""

    def __init__(self, app: Flask | None = None) -> None:
        if app is not None:
            self.init_app(app)

    def init_app(self, app: Flask) -> None:
        app.session_interface = SojournSessionInterface(app)
        app.extensions["sojourn"] = self
        app.cli.add_command(_commands)
        with suppress(ImportError):
            import flask_login

            flask_login.user_logged_in.connect(_note_login, app)
            flask_login.user_logged_out.connect(_note_logout, app)

    def devices(self) -> list[Device]:
        """The sessions of this request's user, newest first."""
        return _store().backend.devices(_current_user(), _current_key())

    def log_out_device(self, handle: str) -> bool:
        """Ends the session with this handle, if it belongs to this request's user."""
        return _store().backend.log_out_device(_current_user(), handle)

    def log_out_others(self) -> int:
        """Ends the sessions of this request's user in all regions, except this one."""
        return users.log_out_others(_store(), _current_user(), _current_key())

    def password_changed(self) -> None:
        """Ends the user's other sessions, and gives this one a new id, in case its cookie was stolen too."""
        self.log_out_others()
        _interface().regenerate(_session())

    def revoke(self, user: object) -> int:
        """Ends all sessions of a Flask-Login user, or of the user with this id, in all regions. Needs only an application context."""
        name = _name(user)
        count = users.revoke(_store(), name)
        if has_request_context() and _store().user_of(session := _session()) == name:
            session.was_revoked, session.has_logged_in = True, False
        return count

    def log_out_by_label(self, user: object, name: str, value: str) -> int:
        """Ends a user's sessions that have this label, such as the `sid` of an OpenID Connect back-channel logout."""
        return _store().backend.log_out_by_label(_name(user), name, value)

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
    #: What this request has done. The final fields do not show it, as after a logout and a login of the same user.
    has_logged_in = has_logged_out = was_cleared = was_revoked = False
    has_failed = False

    def __setitem__(self, key: str, value: Any) -> None:
        super().__setitem__(key, value)
        # For applications without Flask-Login.
        if self.was_revoked and key == _store().user_field:
            self.has_logged_in = True

    def clear(self) -> None:
        super().clear()
        self.was_cleared = True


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
            is_only_backend=app.config.get("SOJOURN_ONLY_BACKEND", False),
        )

    def open_session(self, app: Flask, request: Request) -> SojournSession:
        session_id = self._id_in_cookie(app, request)
        loaded = self.store.load(session_id) if session_id else None
        missing_id = None if loaded else session_id
        if missing_id and (interim_id := self._id_in_cookie(app, request, INTERIM_SUFFIX)):
            loaded = self.store.load(interim_id)
        if loaded:
            session = SojournSession(loaded.fields, sid=loaded.baseline.id)
            session.baseline = loaded.baseline
        else:
            session = SojournSession(sid=self.store.new_id(), permanent=self.permanent)
        session.missing_id = missing_id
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
        # After a failure, Flask calls this again for the error page.
        if session.has_failed or not (session.modified or session.has_logged_out or (session and app.config[_REFRESH])):
            return
        try:
            self._save(app, session, response)
        except EndedError:
            # The cookie is left alone: another response may have replaced it.
            logger.info("not saving a session that has ended during its request")
        except SojournError:
            session.has_failed = True
            raise

    def _save(self, app: Flask, session: SojournSession, response: Response) -> None:
        old_id = session.baseline.id if session.baseline else None
        is_logout = self._is_logout(session)
        if is_logout:
            for session_id in filter(None, (old_id, session.missing_id)):
                self.store.delete(session_id)
            session.baseline, session.sid = None, self.store.new_id()
        # A session that has only lost its last field is saved, since another request may have added one.
        if session or session.baseline:
            session.baseline = self._write(session)
            session.sid = session.baseline.id
            if (session and self.should_set_cookie(app, session)) or session.sid != old_id:
                self._set_cookie(app, session, response, is_logout=is_logout)
        elif is_logout:
            response.delete_cookie(self.get_cookie_name(app), **self._attributes(app))
            self._delete_interim_cookie(app, response)
            response.vary.add("Cookie")

    def _is_logout(self, session: SojournSession) -> bool:
        old_user = self.store.user_of(self.store.fields_of(session.baseline)) if session.baseline else ""
        user = self.store.user_of(session)
        if old_user not in ("", user) or (session.was_cleared and not session):
            return True
        # A cleared session that gets its user back without a login may be a copy, which must not outlive a logout elsewhere.
        return session.has_logged_out and (session.has_logged_in or not user) and bool(old_user or session.missing_id)

    def _write(self, session: SojournSession) -> Baseline:
        store, baseline, fields = self.store, session.baseline, dict(session)
        labels = browser_labels(request.headers.get("User-Agent", "") if has_request_context() else "")
        if baseline is None:
            return store.create(fields, labels, session.sid)
        user = store.user_of(fields)
        is_new_login = session.has_logged_in or (user and session.was_cleared) or user != store.user_of(store.fields_of(baseline))
        if session.sid == baseline.id and not is_new_login:
            return store.save(baseline, fields, labels)
        try:
            return store.change_id(baseline, fields, labels, None if session.sid == baseline.id else session.sid)
        except EndedError:
            if not session.has_logged_in:
                raise
        # A login after the end, as after revoking the user, starts a new session.
        store.delete(baseline.id)
        return store.create(fields, labels)

    def _set_cookie(self, app: Flask, session: SojournSession, response: Response, *, is_logout: bool) -> None:
        name = self.get_cookie_name(app)
        if session.missing_id and not (is_logout or self.store.user_of(session)) and self.store.may_be_replaced(session.missing_id):
            name += INTERIM_SUFFIX
        else:
            self._delete_interim_cookie(app, response)
        value = self._signer(app).sign(session.sid).decode() if self.use_signer else session.sid
        response.set_cookie(name, value, expires=self.get_expiration_time(app, session), **self._attributes(app))
        response.vary.add("Cookie")

    def _delete_interim_cookie(self, app: Flask, response: Response) -> None:
        name = self.get_cookie_name(app) + INTERIM_SUFFIX
        if has_request_context() and name in request.cookies:
            response.delete_cookie(name, **self._attributes(app))

    def _id_in_cookie(self, app: Flask, request: Request, suffix: str = "") -> str | None:
        cookie = request.cookies.get(self.get_cookie_name(app) + suffix)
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


def _note_login(_app: Flask, **_: Any) -> None:
    _session().has_logged_in = True


def _note_logout(_app: Flask, **_: Any) -> None:
    session = _session()
    session.has_logged_in, session.has_logged_out = False, True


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


def _name(user: object) -> str:
    get_id = getattr(user, getattr(getattr(current_app, "login_manager", None), "id_attribute", "get_id"), None)
    return users.user_name(get_id() if get_id else user)


def _current_user() -> str:
    if user := _store().user_of(_session()):
        return user
    raise RuntimeError(f"the session has no {_store().user_field!r}: require a login for this view, or set SOJOURN_USER_FIELD")


def _current_key() -> str:
    session = _session()
    return _store().key_of(session.baseline.id if session.baseline else session.sid)
