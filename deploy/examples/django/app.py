"""A Django application that keeps its sessions in Sojourn.

    REDIS_URL=redis://127.0.0.1:7401 PORT=8000 python app.py
"""

import os
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

import django
from django.conf import settings
from django.contrib import auth
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, JsonResponse
from django.urls import path

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "users.sqlite3"}},
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "sojourn_session.django"],
    LOGIN_URL="/",
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    ROOT_URLCONF=__name__,
    SECRET_KEY=os.environ.get("SECRET", "change me"),
    SESSION_ENGINE="sojourn_session.django",
    SOJOURN_NODES=os.environ.get("REDIS_URL", "redis://127.0.0.1:7401"),
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}],
    TIME_ZONE="UTC",
)
django.setup()

from django.contrib.auth.models import User  # noqa: E402 (needs the settings)
from sojourn_session.django.views import DevicesView  # noqa: E402


def visit(request: HttpRequest) -> JsonResponse:
    request.session["views"] = request.session.get("views", 0) + 1
    return JsonResponse({"views": request.session["views"], "user": request.user.get_username() or None})


def login(request: HttpRequest, user: str) -> JsonResponse:
    # The example has no passwords.
    account, _ = User.objects.get_or_create(username=user)
    auth.login(request, account)
    return JsonResponse({"user": user})


def logout(request: HttpRequest) -> JsonResponse:
    auth.logout(request)
    return JsonResponse({"user": None})


urlpatterns = [path("", visit), path("login/<user>", login), path("logout", logout), path("devices", DevicesView.as_view())]


class Server(ThreadingMixIn, WSGIServer):
    daemon_threads = True


class QuietHandler(WSGIRequestHandler):
    def log_message(self, *_arguments: object) -> None:
        pass


if __name__ == "__main__":
    call_command("migrate", verbosity=0)
    port = int(os.environ.get("PORT", "8000"))
    with make_server("127.0.0.1", port, get_wsgi_application(), Server, QuietHandler) as server:
        print(f"listening on http://127.0.0.1:{server.server_port}", flush=True)
        server.serve_forever()
