"""How a tool makes the reads of a connection linearizable, whatever the node's options. No I/O.

With `replica-reads yes`, a new connection may read from a follower that lags or is cut off. A tool
that concludes anything from a read, such as "finished" or "empty", first sends READWRITE. Its reads
then see every write that was acknowledged before them, or fail.

INFO, RESPKV.MEMBERS and other commands that a node answers by itself never wait for a leader. They
are current only after a linearizable read at that node has been answered.
"""

from typing import Final

from respkv.tools.remote.refusals import code_of, is_cluster_disabled, is_unknown_command

READWRITE: Final = "READWRITE"


def is_harmless(refusal: Exception) -> bool:
    """Return whether a connection may be used although READWRITE was refused.

    A standalone server has no followers. A user who lacks the permission is restricted, and before
    each request of such a user, a node confirms its ACL with a linearizable read. In replicated
    mode, that brings the only replica up to date. Cluster mode ignores `replica-reads`.
    """
    return (
        is_cluster_disabled(refusal) or is_unknown_command(refusal) or code_of(refusal) == "NOPERM"
    )
