from django.apps import AppConfig
from django.core import checks

from .checks import check_sessions


class SojournConfig(AppConfig):
    name = "sojourn_session.django"
    label = "sojourn"

    def ready(self) -> None:
        checks.register(check_sessions, "sojourn")
