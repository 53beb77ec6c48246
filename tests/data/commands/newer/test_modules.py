"""Clients find JSON, Bloom filters and search in the places where Redis lists its modules."""

import redis

from tests.harness.client import InlineClient


def test_all_are_listed_as_modules(shared_server):
    with InlineClient(shared_server) as client, redis.Redis(port=shared_server.port) as parsing:
        assert [each[1] for each in client("MODULE LIST")] == [b"ReJSON", b"bf", b"search"]
        assert [each["name"] for each in parsing.info("modules")["modules"]] == [
            "ReJSON",
            "bf",
            "search",
        ]
        assert b"ft.search" in client("COMMAND LIST FILTERBY MODULE search")


def test_their_categories_follow_those_of_redis(shared_server, reference):
    with InlineClient(shared_server) as client:
        theirs = reference.call([b"ACL", b"CAT"]).split()[2::2]
        assert client("ACL CAT") == [*theirs, b"json", b"bloom", b"search"]
