"""Keeps a late response from replacing or deleting the cookie of a newer id.

Django's middleware gives a backend no way to save a session and leave the cookie alone. So this wraps the middleware, which spares
projects a second setting. Other backends are not affected.
"""

from django.conf import settings
from django.contrib.sessions.middleware import SessionMiddleware
from django.http import HttpRequest, HttpResponse

from ..store import INTERIM_SUFFIX
from .engine import SessionStore

_process_request, _process_response = SessionMiddleware.process_request, SessionMiddleware.process_response


def install() -> None:
    SessionMiddleware.process_request = _open  # type: ignore[method-assign]
    SessionMiddleware.process_response = _respond  # type: ignore[method-assign]


def _open(self: SessionMiddleware, request: HttpRequest) -> None:
    _process_request(self, request)
    if isinstance(request.session, SessionStore):
        request.session.interim_id = request.COOKIES.get(settings.SESSION_COOKIE_NAME + INTERIM_SUFFIX)


def _respond(self: SessionMiddleware, request: HttpRequest, response: HttpResponse) -> HttpResponse:
    response = _process_response(self, request, response)
    session, name = getattr(request, "session", None), settings.SESSION_COOKIE_NAME
    if not isinstance(session, SessionStore) or name not in response.cookies:
        return response
    interim = name + INTERIM_SUFFIX
    if session.must_keep_cookie():
        cookie = response.cookies.pop(name)
        if cookie.value:
            response.cookies[interim] = cookie.value
            response.cookies[interim].update(cookie)
    elif interim in request.COOKIES:
        response.delete_cookie(interim, settings.SESSION_COOKIE_PATH, settings.SESSION_COOKIE_DOMAIN, settings.SESSION_COOKIE_SAMESITE)
    return response
