"""INFO tells the scripts that wait for BGREWRITEAOF when it runs, is scheduled and has ended."""

import pytest
import redis

from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


def test_info_follows_a_rewrite_and_a_save_that_wait_for_each_other(server):
    def in_one_turn(*commands):
        """Return the replies, then whether a rewrite runs and whether one is scheduled."""
        pipeline = client.pipeline(transaction=False).incr("changes")
        for command in commands:
            pipeline.execute_command(*command.split())
        _, *replies, info = pipeline.info("persistence").execute(raise_on_error=False)
        return replies, info["aof_rewrite_in_progress"], info["aof_rewrite_scheduled"]

    def wait_for_the_end():
        wait_until(lambda: not client.info("persistence")["aof_rewrite_in_progress"])
        return client.info("persistence")

    with redis.Redis(port=server.port, decode_responses=True) as client:
        for name in ("BGSAVE", "BGREWRITEAOF"):
            client.set_response_callback(name, str)
        before = wait_for_the_end()["aof_rewrites"]
        (started, again), *state = in_one_turn("BGREWRITEAOF", "BGREWRITEAOF")
        assert (started, state) == ("Background append only file rewriting started", [1, 0])
        assert "already in progress" in str(again)
        wait_for_the_end()

        (_, *scheduled), *state = in_one_turn("BGSAVE", "BGREWRITEAOF", "BGREWRITEAOF")
        assert scheduled == ["Background append only file rewriting scheduled"] * 2
        assert state == [1, 1]
        wait_for_the_end()

        (_, refused, scheduled), *_ = in_one_turn("BGREWRITEAOF", "BGSAVE", "BGSAVE SCHEDULE")
        assert isinstance(refused, redis.ResponseError)
        assert scheduled == "Background saving scheduled"
        info = wait_for_the_end()
        assert (info["aof_rewrite_scheduled"], info["aof_last_bgrewrite_status"]) == (0, "ok")
        assert info["aof_rewrites"] == before + 5
