"""Django with sessions in its Redis cache."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    CACHES={
        "default": {
            "BACKEND": "django.core.cache.backends.redis.RedisCache",
            "LOCATION": os.environ["REDIS_URL"] + "?socket_timeout=10",
        }
    },
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="a secret of the tests",
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
)


def view(request):
    return JsonResponse({"user": request.session.get("user")})


def login(request):
    request.session.cycle_key()
    request.session["user"] = json.loads(request.body)["user"]
    return JsonResponse({})


def logout(request):
    request.session.flush()
    return JsonResponse({})


urlpatterns = [path("", view), path("login", login), path("logout", logout)]


class Server(WSGIServer):
    """Keeps its threads, as production servers do: Django has a Redis connection for each."""

    request_queue_size = 128
    threads = ThreadPoolExecutor(64)

    def process_request(self, request, client_address):
        self.threads.submit(self.serve_one, request, client_address)

    def serve_one(self, request, client_address):
        try:
            self.finish_request(request, client_address)
        finally:
            self.shutdown_request(request)


class QuietHandler(WSGIRequestHandler):
    def log_message(self, *_arguments):
        pass


with make_server("127.0.0.1", int(os.environ["PORT"]), get_wsgi_application(), Server, QuietHandler) as server:
    print(f"listening on http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()
