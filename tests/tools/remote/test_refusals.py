"""The tools classify the server's own errors correctly, whatever text they quote."""

import pytest

from respkv.replication.replica.protocol.forward import LOST_REFUSAL
from respkv.server.member.coordination import metadata_group, settings_sync
from respkv.tools.remote import refusals
from respkv.tools.remote.client import ErrorReply


@pytest.mark.parametrize(
    ("text", "is_unknown"),
    [
        (LOST_REFUSAL, False),
        (settings_sync.NO_LEADER, False),
        (metadata_group.OUTCOME_UNKNOWN, True),
        (b"TRYAGAIN for a reason of a later release", True),
    ],
)
def test_tryagain_leaves_the_outcome_unknown_unless_it_says_otherwise(text, is_unknown):
    assert refusals.is_outcome_unknown(ErrorReply(text.decode())) == is_unknown


@pytest.mark.parametrize("text", ["", "BUSYKEY exists", "ERR the key 'LOADING unknown command'"])
def test_only_the_whole_code_counts(text):
    assert not refusals.is_node_state(ErrorReply(text))
    assert not refusals.is_unknown_command(ErrorReply(text))
