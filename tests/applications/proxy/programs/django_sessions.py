"""The driver for Django, with its sessions in django-redis.

`visit KEY VALUE` is a request of the browser KEY. It stores the value in the session, and returns
the previous one, or 0.
"""

import sys
from collections import defaultdict

import django
from django.conf import settings
from django.http import HttpResponse
from django.test import Client
from django.urls import path
from django_redis import get_redis_connection

from tests.applications.proxy.programs.driver import serve


def remember(request, value: int) -> HttpResponse:
    previous, request.session["value"] = request.session.get("value", 0), value
    return HttpResponse(previous)


def visit(key: str, value: str) -> int:
    response = browsers[key].get(f"/{value}")
    assert response.status_code == 200, response
    return int(response.content)


settings.configure(
    ALLOWED_HOSTS=["testserver"],
    CACHES={
        "default": {
            "BACKEND": "django_redis.cache.RedisCache",
            "LOCATION": f"redis://{sys.argv[3]}",
        }
    },
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="of the tests",
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
)
django.setup()
urlpatterns = [path("<int:value>", remember)]
browsers = defaultdict(lambda: Client(raise_request_exception=False))
serve(visit=visit, push=lambda key, value: get_redis_connection().rpush(key, value))
