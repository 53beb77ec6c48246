"""COMMAND and HELP replies have the structure of the references', and prose of their own."""

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

import respkv.server.daemon.commands  # noqa: F401  (declares all commands)
from respkv.base.errors import CommandError
from respkv.base.module_list import MODULES
from respkv.data.commands.docs import TEXTS
from respkv.data.commands.docs.help import HELP
from respkv.data.commands.introspection import describe
from respkv.data.commands.introspection.help import help_lines
from respkv.data.commands.table import keys_of, resolve
from respkv.data.wire.reply import encode
from tests.data.commands.prose import decoded, prose_of, syntax_lines, without_prose
from tests.data.commands.reference import REDIS_8, VALKEY, ClusterReference, Reference, split
from tests.data.commands.replicated.differences import OWN_COMMAND_INFO, is_among
from tests.manual.command_table import BEGIN, END, PAGE, table
from tests.manual.generated import between

DECLARED = [
    part
    for one in describe.commands()
    if one.group not in (*MODULES, "search")  # the reference servers have no modules
    for part in (one, *one.subcommands.values())
]
FLAGS = {name.encode() for _, name in describe.FLAG_NAMES}
# A bare formula or command name has no wording to borrow.
NOT_PROSE = re.compile(r"O\(1\)|`[A-Z ]+`")
BORROWED_WORDS = 8  # this many consecutive words in common are no coincidence


@pytest.fixture(scope="module")
def cluster_references(
    tmp_path_factory: pytest.TempPathFactory, redis_programs: None
) -> Iterator[list[Reference]]:
    """Each reference server in cluster mode, where every container command answers HELP."""
    with ExitStack() as stack:
        yield [
            stack.enter_context(closing(ClusterReference(tmp_path_factory.mktemp(kind), kind=kind)))
            for kind in (VALKEY, REDIS_8)
        ]


def test_every_command_has_a_text_and_every_text_a_command() -> None:
    declared = [part for one in describe.commands() for part in (one, *one.subcommands.values())]
    texts = [(group, name) for group, by_name in TEXTS.items() for name in by_name]
    assert sorted((one.group, one.name.decode()) for one in declared) == sorted(texts)
    for one in declared:
        assert len(describe.text_of(one).notes) in (0, len(one.specs)), one.name
    with_help = [one.name.decode() for one in describe.commands() if b"HELP" in one.subcommands]
    assert sorted([*with_help, "DEBUG"]) == sorted(HELP)


def described(info: list) -> dict[str, object]:
    """Return a COMMAND INFO entry without its subcommands, and the flags that respkv lacks."""
    return {
        "arity": info[1],
        "flags": FLAGS.intersection(info[2]),
        "keys": info[3:6],
        "categories": set(info[6]),
        "tips": set(info[7]),
        "specs": [{**spec, b"notes": None} for spec in info[8]],
    }


def tokens_in(docs: dict) -> set[bytes]:
    """Return the keywords in a COMMAND DOCS entry, except those of Valkey 9.2."""
    if docs.get(b"since") == b"9.2.0":
        return set()
    own = {docs[b"token"].upper()} if b"token" in docs else set()
    return own.union(*map(tokens_in, docs.get(b"arguments", ())))


def test_command_info(reference: Reference) -> None:
    different = []
    for command in DECLARED:
        replies = reference.replies([b"COMMAND", b"INFO", command.name], 3)
        theirs = [described(entry) for (entry,) in map(decoded, replies) if entry]
        for field, value in described(decoded(describe.info_of(command))).items():
            is_accepted = is_among(f"{command.name.decode()} {field}", OWN_COMMAND_INFO)
            if value not in (expected := [entry[field] for entry in theirs]) and not is_accepted:
                different.append((command.name, field, value, expected))
    assert different == []


def test_command_docs(reference: Reference) -> None:
    different = []
    for command in DECLARED:
        replies = reference.replies([b"COMMAND", b"DOCS", command.name], 3)
        theirs = [entry for reply in replies for entry in decoded(reply).values()]
        ours = decoded(describe.docs_of(command))
        for field in (b"since", b"group", b"doc_flags", b"deprecated_since"):
            if ours.get(field) not in (expected := [entry.get(field) for entry in theirs]):
                different.append((command.name, field, ours.get(field), expected))
        tokens = list(map(tokens_in, theirs))
        if not set.intersection(*tokens) <= tokens_in(ours) <= set.union(*tokens):
            different.append((command.name, tokens_in(ours), tokens))
    assert different == []


# DEBUG has fewer subcommands here, and the reference servers have no JSON.
@pytest.mark.parametrize("name", sorted(HELP.keys() - {"DEBUG", "JSON.DEBUG"}))
def test_help_has_the_syntax_lines_of_the_references(
    name: str, cluster_references: list[Reference]
) -> None:
    theirs = [syntax_lines(server.call([name.encode(), b"HELP"])) for server in cluster_references]
    ours = syntax_lines(encode(help_lines(name), 2))
    assert ours - set().union(*theirs) == set()
    assert set.intersection(*theirs) <= ours


def test_no_prose_is_borrowed_from_redis(cluster_references: list[Reference]) -> None:
    calls = [[b"COMMAND", b"DOCS"], [b"COMMAND"], *[[name.encode(), b"HELP"] for name in HELP]]
    replies = [describe.docs_reply([]), describe.info_reply(None), *map(help_lines, HELP)]
    theirs = [
        text
        for server in cluster_references
        for argv in calls
        for text in prose_of(server.call(argv))
    ]
    ours = [text for reply in replies for text in prose_of(encode(reply, 2))]
    assert min(len(ours), len(theirs)) > 900  # most commands have a summary and a complexity
    known = {phrase for text in theirs for phrase in _phrases(text)}
    borrowed = [text for text in ours if _phrases(text) & known and not NOT_PROSE.fullmatch(text)]
    assert borrowed == []


def _phrases(text: str) -> set[tuple[str, ...]]:
    """Return the text, its sentences and its runs of words, ignoring case and punctuation."""
    words, *sentences = [
        tuple(re.findall(r"\w+", part.lower())) for part in (text, *text.split(". "))
    ]
    runs = [words[at : at + BORROWED_WORDS] for at in range(len(words) - BORROWED_WORDS + 1)]
    return {words, *sentences, *runs}


def test_masking_hides_the_prose_and_nothing_else() -> None:
    docs = encode(describe.docs_reply([b"set"]), 3)
    text = TEXTS["string"]["SET"]
    assert prose_of(docs) == [text.summary, text.complexity, *[note for _, note in text.history]]
    assert set(prose_of(without_prose(docs))) == {"PROSE"}
    for version, _ in text.history:
        assert b"\r\n%b\r\n$5\r\nPROSE" % version.encode() in without_prose(docs)
    assert without_prose(docs).partition(b"arguments")[2] == docs.partition(b"arguments")[2]
    heading = help_lines("SLOWLOG")[0]
    reply = encode(help_lines("SLOWLOG"), 2)
    assert without_prose(reply) == encode([heading, "PROSE"], 2)
    lines = {heading, "GET [<count>]", "LEN", "RESET", "HELP"}
    assert syntax_lines(reply) == {f"+{line}".encode() for line in lines}


def test_a_container_lists_its_subcommands(reference: Reference) -> None:
    info = describe.info_reply([b"object"])[0]
    assert [item[0] for item in info[9].items] == [
        b"object|encoding",
        b"object|freq",
        b"object|idletime",
        b"object|refcount",
        b"object|help",
    ]
    without_subcommands = encode(info[:9], 3)[4:]
    assert without_subcommands in reference.call([b"COMMAND", b"INFO", b"object"], 3)


@pytest.mark.parametrize("resp", [2, 3])
def test_unknown_command_names(resp: int, reference: Reference) -> None:
    names = [b"nosuch", b"object|nosuch", b"nosuch|x", b"get|x", b"RESPKV.SWEEP"]
    assert encode(describe.info_reply(names), resp) == reference.call(
        [b"COMMAND", b"INFO", *names], resp
    )
    assert encode(describe.docs_reply(names), resp) == reference.call(
        [b"COMMAND", b"DOCS", *names], resp
    )


def test_count_and_list() -> None:
    # Includes the node's commands
    names = [command.display_name.encode() for command in describe.commands()]
    assert describe.count_reply() == len(names)
    assert {*names, b"object|freq"} <= set(describe.list_reply())
    assert describe.list_reply(pattern=b"*GET*")
    assert describe.list_reply(category="string")
    assert b"object|freq" in describe.list_reply(category="keyspace")


@pytest.mark.parametrize(
    "line",
    [
        "GET k",
        "SET k v",
        "SET k v GET",
        "SET k v NX get EX 10",
        "MSET a 1 b 2 c 3",
        "MSET a 1 b",
        "MGET a b c",
        "BITFIELD k GET u8 0",
        "BITFIELD k OVERFLOW SAT GET u8 0",
        "BITFIELD k GET u8 0 SET u8 0 1",
        "BITFIELD k GET u8",
        "BITFIELD k",
        "DEL a b",
        "COPY a b",
        "COPY a b REPLACE",
        "RENAME a b",
        "LCS a b LEN",
        "OBJECT FREQ k",
        "OBJECT HELP",
        "OBJECT NOSUCH k",
        "SCAN 0",
        "KEYS *",
        "GET a b",
        "NOSUCH a",
        "FLUSHALL SYNC",
        "ZUNIONSTORE d 2 a b WEIGHTS 1 2",
        "ZUNION 2 a b WITHSCORES",
        "ZUNION 3 a b",
        "ZUNION x a b",
        "ZRANGESTORE d s 0 1",
        "BZPOPMIN a b 0",
        "ZMPOP 2 a b MIN COUNT 1",
        "BZMPOP 0 2 a b MIN",
    ],
)
@pytest.mark.parametrize("resp", [2, 3])
def test_command_getkeys(line: str, resp: int, reference: Reference) -> None:
    argv = split(line)
    for subcommand, ours in (
        (b"GETKEYS", describe.getkeys_reply),
        (b"GETKEYSANDFLAGS", describe.getkeys_and_flags_reply),
    ):
        try:
            reply = ours(argv)
        except CommandError as error:
            reply = error
        assert encode(reply, resp) in reference.replies([b"COMMAND", subcommand, *argv], resp)


def test_keys_of_matches_getkeys() -> None:
    for line in ("GET k", "MSET a 1 b 2", "DEL a b c", "COPY a b DB 1", "OBJECT FREQ k", "LCS a b"):
        argv = split(line)
        assert keys_of(resolve(argv), argv) == describe.getkeys_reply(argv)
    assert keys_of(resolve([b"DBSIZE"]), [b"DBSIZE"]) == []


def test_commands_page_has_the_generated_table(redis_programs: None) -> None:
    assert between(PAGE, BEGIN, END) == table(), "python -m tests.manual.command_table --write"
