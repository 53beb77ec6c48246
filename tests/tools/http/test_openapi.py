"""Checks the server's responses against its OpenAPI document, using schemathesis."""

import os

import pytest
import schemathesis
from hypothesis import HealthCheck, settings
from schemathesis.specs.openapi.checks import allow_header_conformance, positive_data_acceptance

from respkv.tools.http.app import create_app
from tests.harness.http_server import HttpServer

pytestmark = pytest.mark.system

EXAMPLES = int(os.environ.get("RESPKV_OPENAPI_EXAMPLES", "5"))  # per route


document = schemathesis.openapi.from_dict(create_app("127.0.0.1", 6379).openapi())


@document.include(path_regex="^/(kv|command|upstash)").parametrize()
@settings(max_examples=EXAMPLES, deadline=None, suppress_health_check=list(HealthCheck))
def test_responses_match_the_document(case: schemathesis.Case, http_standalone: HttpServer) -> None:
    case.call_and_validate(
        base_url=http_standalone.address,
        excluded_checks=[positive_data_acceptance, allow_header_conformance],
    )


@document.exclude(path_regex="^/(kv|command|upstash|events)").parametrize()
@settings(max_examples=EXAMPLES, deadline=None, suppress_health_check=list(HealthCheck))
def test_no_other_route_fails_internally(case: schemathesis.Case, http_standalone: HttpServer):
    assert case.call(base_url=http_standalone.address).status_code != 500


def test_every_route_is_described_with_examples(http):
    document = http.get("/openapi.json").json()
    for path, methods in document["paths"].items():
        if not path.startswith(("/kv", "/command", "/upstash", "/cluster")):
            continue
        for method, operation in methods.items():
            where = f"{method} {path}"
            assert operation["summary"], where
            assert operation["description"], where
            for content in operation.get("requestBody", {}).get("content", {}).values():
                assert "examples" in content or content["schema"].get("format") == "binary", where
    assert "swagger" in http.get("/docs").text.lower()
