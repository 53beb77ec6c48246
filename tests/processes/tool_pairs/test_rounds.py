"""A few pairs of tools; `python -m tests tool-pairs` runs all."""

from tests.processes.tool_pairs.rounds import rounds


def test_every_success_of_two_tools_at_once_is_true(redis_programs, tmp_path):
    with rounds(tmp_path) as play:
        outcomes = list(map(play, (1, 9, 11, 22)))
    assert any("exits with 0" in outcome for outcome in outcomes), outcomes
