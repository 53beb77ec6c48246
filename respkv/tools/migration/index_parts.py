"""Asks a server for the parts of its search indexes that FT.INFO omits. respkv has none of them."""

import re
from dataclasses import dataclass, field
from typing import Any, Final

from respkv.tools.migration.server import Server
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.indexes import Call, Definitions
from respkv.tools.remote.refusals import is_transient, is_unknown_command
from respkv.tools.remote.slot_map import Address

SYNONYMS: Final = "synonyms"
ALIASES: Final = "aliases"
PHONETIC: Final = "PHONETIC"
TEMPORARY: Final = "TEMPORARY"

_PROBED_WORD: Final = b"phonetically"
_PHONETIC_CODE: Final = re.compile(rb"<\w+\(expanded\)")  # in the plan of a query for that word


@dataclass
class IndexParts:
    """`by_index` has the parts of each index by name, with what can be compared of each."""

    by_index: dict[bytes, dict[str, Any]] = field(default_factory=dict)
    unrevealed: set[str] = field(default_factory=set)  # parts that any index may have too

    def warnings(self, server: Server) -> list[str]:
        """Return what the server has not revealed, as a message."""
        if not self.unrevealed:
            return []
        parts = " or ".join(sorted(self.unrevealed))
        return [f"{server.name} does not reveal whether a search index has {parts}"]


def read_index_parts(server: Server, address: Address, indexes: Definitions) -> IndexParts:
    """Return the parts of these indexes; raises like `Server.explaining`."""
    found = IndexParts()
    if not indexes or "respkv_version" in server.info(address, "server"):
        return found
    with server.connect(address) as client, server.explaining():
        for name, arguments in indexes.items():
            parts = _ask(lambda *argv: client.pipeline([argv])[0], name, b"TEXT" in arguments)
            found.by_index[name] = {part: value for part, value in parts.items() if value}
            found.unrevealed.update([part for part, value in parts.items() if value is None])
    return found


def _ask(call: Call, name: bytes, has_text: bool) -> dict[str, Any]:
    """Return each part, which is false if the index lacks it, and None if that is unknown."""
    synonyms = _reply(call, b"FT.SYNDUMP", name)
    # Valkey's module has no synonyms, nor any of the other parts.
    unknown = False if isinstance(synonyms, ErrorReply) and is_unknown_command(synonyms) else None
    parts: dict[str, Any] = dict.fromkeys((SYNONYMS, ALIASES, TEMPORARY), unknown)
    if isinstance(synonyms, list):
        terms = zip(synonyms[::2], synonyms[1::2], strict=False)
        parts[SYNONYMS] = {term: sorted(groups) for term, groups in terms}
    if isinstance(aliases := _reply(call, b"FT.ALIASLIST", name), list):  # since Redis 8.10
        parts[ALIASES] = sorted(aliases)
    if has_text:
        plan = _reply(call, b"FT.EXPLAIN", name, _PROBED_WORD)
        parts[PHONETIC] = bool(_PHONETIC_CODE.search(plan)) if isinstance(plan, bytes) else unknown
    for debug in b"FT.DEBUG", b"_FT.DEBUG":
        ttl = _reply(call, debug, b"TTL", name)
        if isinstance(ttl, int) or "not temporary" in str(ttl):
            parts[TEMPORARY] = isinstance(ttl, int)
            break
    return parts


def _reply(call: Call, *argv: bytes) -> Any:
    """Return the reply, which may be a refusal."""
    try:
        return call(*argv)
    except ErrorReply as refusal:
        if is_transient(refusal):
            raise
        return refusal
