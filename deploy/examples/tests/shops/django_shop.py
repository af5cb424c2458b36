"""The pages of shops.mjs in Django, on its own Redis cache backend. `settings.py` is written from the manual."""

import json
import os
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIServer, make_server

import redis
import settings as manual
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path

USER = "_auth_user_id"

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    LOGGING={"version": 1, "handlers": {"log": {"class": "logging.StreamHandler"}}, "loggers": {"django.request": {"handlers": ["log"]}}},
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="test",
    **{name: value for name, value in vars(manual).items() if name.isupper()},
)
store = redis.from_url(manual.CACHES["default"]["LOCATION"], socket_timeout=10)


def orders_of(user):
    return json.loads(store.get(f"{{{user}}}orders") or "[]")


def show(request):
    user = request.session.get(USER)
    return JsonResponse({"user": user, "cart": request.session.get("cart", []), "orders": orders_of(user)})


def log_in(request, user):
    request.session.cycle_key()
    request.session[USER] = user
    return JsonResponse({"user": user})


def add_to_cart(request, item):
    request.session["cart"] = [*request.session.get("cart", []), item]
    return JsonResponse({"user": request.session.get(USER)})


def order(request, item):
    user = request.session.get(USER)
    with store.lock(f"{{{user}}}lock", timeout=20, blocking=False) as lock, store.pipeline() as transaction:
        orders = [*orders_of(user), item]
        transaction.watch(lock.name)
        if transaction.get(lock.name) != lock.local.token:
            return JsonResponse({"user": user}, status=409)
        transaction.multi()
        transaction.set(f"{{{user}}}orders", json.dumps(orders), ex=3600)
        transaction.execute()
    return JsonResponse({"user": user})


urlpatterns = [path("", show), path("login/<user>", log_in), path("cart/<item>", add_to_cart), path("orders/<item>", order)]


class Server(ThreadingMixIn, WSGIServer):
    daemon_threads = True
    request_queue_size = 128


make_server("127.0.0.1", int(os.environ["PORT"]), get_wsgi_application(), Server).serve_forever()
