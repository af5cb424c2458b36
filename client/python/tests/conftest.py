import tempfile
import uuid

import django
import nodes
import pytest
from django.conf import settings
from django.core.management import call_command
from django.test import override_settings
from proxy import Proxy

ENGINE = "sojourn_session.django"
DIRECTORY = tempfile.TemporaryDirectory()

settings.configure(
    ALLOWED_HOSTS=["testserver"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{DIRECTORY.name}/users.db", "OPTIONS": {"timeout": 60}}},
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", ENGINE],
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware", "django.contrib.auth.middleware.AuthenticationMiddleware"],
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    ROOT_URLCONF="django_site",
    SECRET_KEY="old",
    SESSION_ENGINE=ENGINE,
    SOJOURN_NODES="memory://",
    SOJOURN_TIMEOUT=nodes.PATIENCE_S,
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}],
    USE_TZ=True,
)
django.setup()
call_command("migrate", verbosity=0)


@pytest.fixture(autouse=True)
def patient_nodes(request, monkeypatch):
    """On a saturated machine, a healthy node can miss a PING. The scenarios keep the defaults."""
    if not request.node.get_closest_marker("regions"):
        monkeypatch.setattr("sojourn_session.node.NODE_TIMEOUT_S", nodes.PATIENCE_S)
        monkeypatch.setattr("sojourn_session.diagnosis.NODE_TIMEOUT_S", nodes.PATIENCE_S)
        monkeypatch.setattr("sojourn_session.cluster.ATTEMPT_TIMEOUT_S", nodes.PATIENCE_S)


@pytest.fixture(scope="session")
def node():
    """Its default namespace has the default settings."""
    with nodes.cluster() as started:
        yield started


@pytest.fixture(scope="session")
def tells_end_reasons(node):
    return node.redis().info("server")["sojourn_version"] != "0.6.0"


@pytest.fixture(params=["server", "memory"])
def url(request):
    """What the test backend does must also hold on a real node."""
    return "memory://" if request.param == "memory" else request.getfixturevalue("node").urls()[0]


@pytest.fixture
def proxy(node):
    started = Proxy(node.urls()[0])
    yield started
    started.close()


@pytest.fixture
def configure():
    """Changes Django's settings until the test ends."""
    overrides = []

    def change(**values):
        overrides.append(override_settings(**values))
        overrides[-1].enable()

    yield change
    for override in reversed(overrides):
        override.disable()


@pytest.fixture
def user():
    from django.contrib.auth.models import User

    return User.objects.create_user(uuid.uuid4().hex, password="first password")
