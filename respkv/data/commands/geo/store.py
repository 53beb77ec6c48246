"""Stores the result of a geo search, which is logged in place of the search."""

from typing import Final

from respkv.base.semantics import ANSWER_SEMANTICS
from respkv.data.commands.algebra.results import store
from respkv.data.commands.common.effects import run_logged
from respkv.data.commands.table import INTERNAL, WRITE, Argv, command
from respkv.data.keyspace.event_classes import SORTED_SET
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.zset import zset_of
from respkv.data.wire.reply import interleave

GEOSTORE: Final = b"RESPKV.GEOSTORE"


def store_result(
    keyspace: Keyspace, name: bytes, key: bytes, members: list[bytes], scores: list[float]
) -> None:
    """Replace any value at `key` for the command `name`, or delete it if there are no members."""
    if keyspace.context.effects is None:  # an entry of an older release has the search itself
        if members:
            keyspace.set(key, zset_of(members, scores))
        else:
            keyspace.delete(key)
        return
    if members:
        event = b"geosearchstore" if name.upper() == b"GEOSEARCHSTORE" else b"georadiusstore"
        words = interleave(list(map(_score_text, scores)), members)
        run_logged(keyspace, [GEOSTORE, key, event, *words])
    else:
        run_logged(keyspace, [b"DEL", key])


@command(name="RESPKV.GEOSTORE", arity=-5, flags=WRITE | INTERNAL, group="internal",
         keys=(1, 1, 1), access="OW update", since=ANSWER_SEMANTICS)  # fmt: skip
def geostore(keyspace: Keyspace, argv: Argv) -> int:
    """Replace a value with a sorted set. Arguments: key, event, then each score and member."""
    value = zset_of(argv[4::2], [float(score) for score in argv[3::2]])
    return store(keyspace, argv[1], value, SORTED_SET, argv[2])


def _score_text(score: float) -> bytes:
    """Format a score as %.17g does, but faster if it is a geohash."""
    return b"%d" % score if 0 < score < 1e17 and score.is_integer() else b"%.17g" % score
