"""Adapts the ACL rules of Redis 6, Redis 8 and Valkey 9. Stored rules never depend on this."""

from typing import Final

from respkv.data.acl.selector import UNKNOWN, BadRule, Selector
from respkv.data.acl.user import Unmatched, joined_selectors

ALL_CHANNELS: Final = b"allchannels"
# Categories and commands of those servers. A name with a dot is a module's command.
_FOREIGN: Final = frozenset(
    b"""@array @cms @cuckoo @pathhash @tdigest @timeseries @topk
    host: post stralgo client|import-source cluster|cancelslotmigrations cluster|flushslot
    cluster|getslotmigrations cluster|migrateslots cluster|migration cluster|syncslots
    trimslots xidmprecord arcount ardel ardelrange arget argetrange argrep arinfo arinsert
    arlastitems arlen armget armset arnext arop arring arscan arseek arset vadd vcard vdim vemb
    vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim
    acl|delrole acl|digest acl|getrole acl|roles acl|setrole config|info phdel phget phgetall phmget
    phmset phpathcount phpathdel phpathexists phpathscan phprefixes phscan phset
    backup bitrangeintarray bless blmovem bzmove himport lmovem saddex sdiffcard sexpire sexpireat
    sexpiretime spersist spexpire spexpireat spexpiretime spttl sttl sunioncard zmove
    zmovemember""".split()
)


def without_foreign_commands(rule: bytes) -> bytes:
    """Return a rule or selector without what it says about commands that do not exist here."""
    if _is_selector(rule):
        return b"(%b)" % b" ".join([each for each in rule[1:-1].split() if not _is_foreign(each)])
    return b"" if _is_foreign(rule) else rule


def _is_foreign(rule: bytes) -> bool:
    if rule.lower() == b"resetroles":  # no user has any
        return True
    name = rule[1:].lower()
    if not (name in _FOREIGN or name.partition(b"|")[0] in _FOREIGN or b"." in name):
        return False
    try:
        Selector().apply(rule)
    except BadRule as bad:
        return bad.reason == UNKNOWN
    return False


def with_all_channels(words: list[bytes]) -> tuple[bytes, list[bytes]]:
    """Apply `acl-pubsub-default allchannels`: return a new user's first rule, and the others.

    A user or selector that is given channel patterns gets only those. Redis refuses such rules.
    """
    try:
        rules = joined_selectors(words)
    except Unmatched:  # it is reported when the rules are applied
        return b"", words
    first, adapted = _default_channels(rules), []
    for rule in rules:
        if _is_selector(rule):
            adapted.append(b"(%b %b" % (_default_channels(rule[1:].split()), rule[1:]))
        else:
            adapted += [rule, first] if rule.lower() == b"reset" else [rule]
    return first, adapted


def _default_channels(rules: list[bytes]) -> bytes:
    return b"" if any([rule[:1] == b"&" for rule in rules]) else ALL_CHANNELS


def _is_selector(rule: bytes) -> bool:
    return rule[:1] == b"(" and rule[-1:] == b")"
