"""Classifies error replies: whether they pass, and whether the command may have had an effect.

Only the code at the start of a reply decides, because the rest may quote keys and arguments. A
script can return any code, so whoever runs a user's script must first rule that out.
"""

from typing import Final

from respkv.base.errors import DISCARDED, NO_EFFECT_PHRASES, NeedsUpgrade

_NO_LEADER: Final = ("CLUSTERDOWN", "LOADING", "TRYAGAIN", "MASTERDOWN")
_BRIEF: Final = ("MOVED", "CLUSTERDOWN", "LOADING", "TRYAGAIN")
# MISCONF ends once a snapshot has freed the log.
_TRANSIENT: Final = (*_BRIEF, "MASTERDOWN", "BUSY", "MISCONF", "NOREPLICAS", "NOMASTERLINK")


def code_of(error: Exception) -> str:
    """Return the first word of an error reply; for a refused EXEC, that of its reason."""
    return str(error).removeprefix(DISCARDED.decode()).partition(" ")[0]


def is_leaderless(error: Exception) -> bool:
    """Return whether the node knows no leader that could serve the command."""
    return code_of(error) in _NO_LEADER


def is_brief(error: Exception) -> bool:
    """Return whether the cause usually ends within an election."""
    return code_of(error) in _BRIEF


def is_transient(error: Exception) -> bool:
    """Return whether the cause may end by itself, so that an idempotent command is repeated."""
    return code_of(error) in _TRANSIENT


def is_node_state(error: Exception) -> bool:
    """Return whether the cause is the node's state, and not the command."""
    return is_transient(error) or code_of(error) == "OOM"


def is_outcome_unknown(error: Exception) -> bool:
    """Return whether the command may have had an effect. No TRYAGAIN quotes a client's text."""
    return code_of(error) == "TRYAGAIN" and not any(
        [phrase.decode() in str(error) for phrase in NO_EFFECT_PHRASES]
    )


def is_login_refused(error: Exception) -> bool:
    """Return whether the user or the password is missing or wrong."""
    return str(error).startswith(("NOAUTH ", "WRONGPASS ", "ERR invalid password", "ERR AUTH "))


def is_unknown_command(error: Exception) -> bool:
    """Return whether the server lacks the command."""
    return str(error).startswith("ERR unknown command")


def is_missing_feature(error: Exception) -> bool:
    """Return whether the server lacks the command, or refuses it until its upgrade is complete."""
    return is_unknown_command(error) or str(error) == NeedsUpgrade.default_text.decode()


def is_cluster_disabled(error: Exception) -> bool:
    """Return whether the server is not in cluster mode."""
    return str(error).startswith("ERR This instance has cluster support disabled")
