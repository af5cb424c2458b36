"""An ordinary Django app with cached sessions. Only its page "Your devices" knows that Sojourn answers instead of Redis.

    REDIS_URL=redis://127.0.0.1:7401 PORT=8000 python app.py
"""

import os
from datetime import datetime, timezone
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

import django
import redis
from asgiref.sync import sync_to_async
from django.conf import settings
from redis.backoff import ConstantBackoff
from redis.retry import Retry

REDIS_URL = os.environ.get("REDIS_URL", "redis://127.0.0.1:7401")
# Django takes a failed read for a missing session, and logs its user out. So wait for a failover, and retry while a node restarts.
REDIS_OPTIONS = {"socket_timeout": 10, "retry": Retry(ConstantBackoff(0.5), 20, (redis.ConnectionError,))}

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    CACHES={
        "default": {
            "BACKEND": "django.core.cache.backends.redis.RedisCache",
            "LOCATION": REDIS_URL,
            "OPTIONS": REDIS_OPTIONS,
        }
    },
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "users.sqlite3"}},
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    ROOT_URLCONF=__name__,
    SECRET_KEY=os.environ.get("SECRET", "change me"),
    SESSION_ENGINE=__name__,
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "DIRS": [os.path.dirname(__file__)]}],
    TIME_ZONE="UTC",
)
django.setup()

from django.contrib import auth  # noqa: E402 (needs the settings)
from django.contrib.sessions.backends import cache as cached_sessions  # noqa: E402
from django.core.cache import cache  # noqa: E402
from django.core.management import call_command  # noqa: E402
from django.core.wsgi import get_wsgi_application  # noqa: E402
from django.http import HttpRequest, HttpResponse, JsonResponse  # noqa: E402
from django.shortcuts import redirect, render  # noqa: E402
from django.urls import path  # noqa: E402

# With RESP3, each listed session is a dict.
sojourn = redis.from_url(REDIS_URL, protocol=3, decode_responses=True, **REDIS_OPTIONS)


class SessionStore(cached_sessions.SessionStore):
    def cycle_key(self) -> None:
        """Unlike Django's, this does not carry a login that has ended meanwhile over to the new key."""
        if auth.SESSION_KEY not in self or not self.session_key:
            return super().cycle_key()
        old_key = self.cache_key
        self.create()
        if not self._cache.delete(old_key):
            self.flush()

    async def acycle_key(self) -> None:
        await sync_to_async(self.cycle_key)()


def visit(request):
    request.session["views"] = request.session.get("views", 0) + 1
    return JsonResponse({"views": request.session["views"], "user": request.user.username or None})


def login(request, user):
    # The example has no passwords.
    account, _ = auth.get_user_model().objects.get_or_create(username=user)
    auth.login(request, account)
    request.session["browser"] = request.headers.get("User-Agent", "")[:120]
    return JsonResponse({"user": user})


def logout(request):
    auth.logout(request)
    return JsonResponse({"user": None})


def devices(request: HttpRequest) -> HttpResponse:
    if not request.user.is_authenticated:
        return redirect("/")
    user, key = request.user.pk, cache.make_key(request.session.cache_key)
    match request.POST.get("end"):
        case None:
            listed = sojourn.execute_command("SOJOURN.SESSIONS", user, "CURRENT", key)
            for device in listed:
                for name in ("created", "last_used"):
                    device[name] = datetime.fromtimestamp(device[name] / 1000, timezone.utc)
            return render(request, "devices.html", {"devices": listed})
        case "all":
            sojourn.execute_command("SOJOURN.REVOKE", user)
        case "others":
            sojourn.execute_command("SOJOURN.LOGOUT", user, "EXCEPT", key)
        case handle:
            sojourn.execute_command("SOJOURN.LOGOUT", user, "HANDLE", handle)
    return redirect("/devices")


urlpatterns = [path("", visit), path("login/<user>", login), path("logout", logout), path("devices", devices)]


class Server(ThreadingMixIn, WSGIServer):
    daemon_threads = True


class QuietHandler(WSGIRequestHandler):
    def log_message(self, *_arguments):
        pass


if __name__ == "__main__":
    call_command("migrate", verbosity=0)
    port = int(os.environ.get("PORT", "8000"))
    with make_server("127.0.0.1", port, get_wsgi_application(), Server, QuietHandler) as server:
        print(f"listening on http://127.0.0.1:{server.server_port}", flush=True)
        server.serve_forever()
