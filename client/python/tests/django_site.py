"""The Django site of the tests, and a browser for it."""

import django
from asgiref.sync import sync_to_async
from django.contrib import auth
from django.contrib.auth.models import User
from django.contrib.auth.views import PasswordChangeView
from django.http import JsonResponse
from django.test import Client
from django.urls import path

from sojourn_session.django.views import DevicesView

#: The views of `Browser.run`.
_views = {}


def page(request):
    return JsonResponse({"user": request.user.username, "views": request.session.get("views", 0)})


def visit(request):
    request.session["views"] = request.session.get("views", 0) + 1
    return page(request)


def login(request, name):
    auth.login(request, User.objects.get(username=name))
    return page(request)


def logout(request):
    auth.logout(request)
    return page(request)


def run(request, number):
    return JsonResponse({"result": _views.pop(number)(request)})


async def async_login(request, name):
    await auth.alogin(request, await sync_to_async(User.objects.get)(username=name))
    await request.session.aset("views", await request.session.aget("views", 0) + 1)
    return JsonResponse({"user": (await auth.aget_user(request)).username})


urlpatterns = [
    path("", page),
    path("visit", visit),
    path("login/<name>", login),
    path("logout", logout),
    path("run/<int:number>", run),
    path("async/login/<name>", async_login),
    path("password", PasswordChangeView.as_view(success_url="/")),
    path("devices", DevicesView.as_view()),
]
HAS_ASYNC_SESSIONS = django.VERSION >= (5, 1)


class Browser(Client):
    def __init__(self, session_id=None, **options):
        super().__init__(**options)
        if session_id:
            self.cookies["sessionid"] = session_id

    @property
    def session_id(self):
        return self.cookies["sessionid"].value

    @property
    def user(self):
        return self.get("/").json()["user"]

    def log_in(self, user):
        assert self.get(f"/login/{user.username}").status_code == 200
        return self

    def run(self, view):
        """Requests a page that calls `view(request)`."""
        _views[id(view)] = view
        return self.get(f"/run/{id(view)}")
