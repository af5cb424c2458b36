"""The page "Your devices"."""

from typing import Any

from django.contrib import auth
from django.contrib.auth.mixins import LoginRequiredMixin
from django.http import HttpRequest, HttpResponse, HttpResponseBadRequest, HttpResponseRedirect
from django.utils.decorators import method_decorator
from django.views.decorators.cache import never_cache
from django.views.decorators.csrf import csrf_protect
from django.views.generic import TemplateView

from .devices import list_devices, log_out_device, log_out_others, revoke


@method_decorator([never_cache, csrf_protect], name="dispatch")
class DevicesView(LoginRequiredMixin, TemplateView):
    """Shows `devices`. Its form posts `end`: a device's handle, "others" or "all"."""

    template_name = "sojourn/devices.html"

    def get_context_data(self, **kwargs: Any) -> dict[str, Any]:
        return super().get_context_data(devices=list_devices(self.request), **kwargs)

    def post(self, request: HttpRequest, *args: Any, **kwargs: Any) -> HttpResponse:
        match request.POST.get("end"):
            case None | "":
                return HttpResponseBadRequest('The form must send "end": a handle, "others" or "all".')
            case "others":
                log_out_others(request)
            case "all":
                revoke(request.session[auth.SESSION_KEY])
                auth.logout(request)
            case handle:
                log_out_device(request, handle)
        return HttpResponseRedirect(request.get_full_path())
