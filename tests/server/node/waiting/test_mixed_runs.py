"""A run of RESPKV.ONCE calls may wrap different commands, of which only some may wait."""

from tests.server.node.waiting.stage import INCREMENT, staged


def test_a_declared_wait_behind_another_wrapped_command_is_no_bug():
    with staged("standalone") as stage:
        stage.run("FT.CREATE index PREFIX 1 none: SCHEMA n NUMERIC")
        wrapped = "RESPKV.ONCE me 1 SET key value", "RESPKV.ONCE me 2 FT.DROPINDEX index DD"
        assert stage.run(INCREMENT, *wrapped) == [1, b"OK", b"OK"]
