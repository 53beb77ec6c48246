"""The replies of the JSON commands, and their limits."""

import json

import pytest

from tests.harness.client import InlineClient
from tests.manual.pages import examples

DOCUMENT = b'{"n":1,"s":"a b","t":true,"l":[1,2.5,"x"],"o":{"n":2,"l":[]}}'
# A command without its key; its reply; and what it changes in the text.
CASES = [
    ("GET", DOCUMENT),
    ("GET $", b"[%b]" % DOCUMENT),
    ("GET o.n", b"2"),
    ("GET $..n", b"[1,2]"),
    ("GET $.*.n", b"[2]"),
    ("GET $.absent", b"[]"),
    ("GET $.s[0:1]", b"[]"),
    ("GET $.l[-1]", b'["x"]'),
    ("GET $.l[2,:1]", b'["x",1]'),
    ("GET $.l[::-2]", b'["x",1]'),
    ("GET $['t','n']", b"[true,1]"),
    ("GET $.l[?(@>$.n)]", b"[2.5]"),
    ('GET $[?(@=~"(?i)B$")]', b'["a b"]'),
    ("GET n .t", b'{"n":1,".t":true}'),
    ("GET n $.t", b'{"n":[1],"$.t":[true]}'),
    ("GET INDENT > NEWLINE / SPACE _ s o", b'{/>"s":_"a b",/>"o":_{/>>"n":_2,/>>"l":_[]/>}/}'),
    ("MGET absent $.n", [b"[1]", None]),
    ("TYPE $.l[*]", [b"integer", b"number", b"string"]),
    ("STRLEN $.*", [None, 3, None, None, None]),
    ("ARRLEN l", 3),
    ("OBJLEN", 5),
    ("OBJKEYS $.o", [[b"n", b"l"]]),
    ("ARRINDEX $..l 2.5", [1, -1]),
    ("ARRINDEX l true", -1),
    ("RESP o", [b"{", b"n", 2, b"l", [b"["]]),
    ("SET $.n 5 NX", None),
    ("SET $.new 5 XX", None),
    ("SET $.absent.new 5", None),
    ("SET $.o.new 1E2", b"OK", (b"[]}", b'[],"new":100.0}')),
    ("SET $..n null", b"OK", (b'"n":1', b'"n":null'), (b'"n":2', b'"n":null')),
    ("MSET $.n {} doc $.n.a 1", b"OK", (b'"n":1', b'"n":{"a":1}')),
    ('MERGE $ {"o":{"n":null,"l":{"a":null}}}', b"OK", (b'"n":2,"l":[]', b'"l":{}')),
    ("MERGE $.t null", b"OK", (b"true", b"null")),
    ('MERGE $.o.new {"a":null}', b"OK", (b"[]}", b'[],"new":{"a":null}}')),
    ("DEL $.l[0,2,0]", 2, (b'1,2.5,"x"', b"2.5")),
    ("FORGET $..*", 5, (DOCUMENT, b"{}")),
    ("CLEAR $.l.*", 2, (b"1,2.5", b"0,0")),
    ("NUMINCRBY $.l[*] 1", b"[2,3.5,null]", (b"1,2.5", b"2,3.5")),
    ("NUMMULTBY n 18446744073709551617", b"%d" % (2**64 + 1), (b":1,", b":%d," % (2**64 + 1))),
    ("NUMPOWBY o.n 10", b"1024", (b":2,", b":1024,")),
    ("NUMPOWBY o.n 200", b"%d" % 2**200, (b":2,", b":%d," % 2**200)),
    ("TOGGLE t", b"false", (b"true", b"false")),
    ('STRAPPEND $.s "\\u00e9"', [5], (b"a b", "a bé".encode())),
    ("ARRAPPEND ..l 7", 1, (b'"x"]', b'"x",7]'), (b"[]", b"[7]")),
    ("ARRINSERT l -1 7 8", 5, (b'"x"', b'7,8,"x"')),
    ("ARRPOP $..l", [b'"x"', None], (b',"x"', b"")),
    ("ARRTRIM l 1 -2", 1, (b'1,2.5,"x"', b"2.5")),
]
DEEPEST = "[" * 128 + "]" * 128
ERRORS = {
    "SET $ {a:1}": "invalid JSON",
    "SET $ 1e999": "invalid JSON",
    "SET $ NaN": "invalid JSON",
    'SET $ "\\ud800"': "invalid JSON",
    "SET $ " + "[" * 100_000: "128 levels",
    f'SET $ {{"a":{DEEPEST},"a":1}}': "128 levels",
    f"SET $.n {DEEPEST}": "128 levels",
    f"ARRAPPEND l {DEEPEST[1:-1]}": "128 levels",
    "SET $.l[3] 1": "out of range",
    "SET $..new 1": "static path",
    "SET $ 1 NX XX": "syntax",
    "SET $ [1] FPHA FP16": "FPHA",
    "MSET $.n 5 absent $.n 5": "at the root",
    "NUMMULTBY $.l[*] 1e308": "too large",
    "NUMINCRBY s 1": "not contains a number",
    "NUMINCRBY n true": "JSON number",
    "ARRINSERT $..l 1 7": "out of bounds",
    "ARRLEN n": "expected array but found integer",
    "GET absent": "does not exist",
    "GET $[": "invalid JSONPath",
    "DEL $.": "invalid JSONPath",
    "DEL $..": "invalid JSONPath",
    'DEL \0["$.n",[["n"]]]': "invalid JSONPath",
    "DEL $[?" + "(" * 2000 + "@" + ")" * 2000 + "]": "too deeply nested",
    "GET $" + ".a" * 3000: "4096 bytes",
    "DEL $" + "[?$" * 12 + "]" * 12: "too much work",
    'DEL $[?("' + "a" * 60 + '!"=~"^(a|aa)+$")]': "too much work",
    'GET $[?(@=~"((a{999}){999}){999}")]': "counted repeats",
    'GET $[?(@=~"' + "(" * 15 + "a" + ")+" * 15 + '")]': "counted repeats",
    'SET $["\\ud800"] 1': "invalid JSONPath",
    "NUMPOWBY o.n 99999999999": "too large",
    'GET $[?(@=~"(")]': "invalid regular expression",
}


@pytest.fixture
def client(server):
    with InlineClient(server) as client:
        assert client.call("JSON.SET", "doc", "$", json.dumps(json.loads(DOCUMENT))) == b"OK"
        yield client


def call_of(line):
    name, *rest = line.split(" ")
    return [f"JSON.{name}", "doc", *rest]


def expected_text(changes):
    text = DOCUMENT
    for old, new in changes:
        text = text.replace(old, new)
    return text


@pytest.mark.parametrize("case", CASES, ids=lambda case: case[0])
def test_replies_and_effects(client, case):
    line, reply, *changes = case
    before = client("MEMORY USAGE doc")
    assert client.call(*call_of(line)) == reply
    assert client("MEMORY USAGE doc") - before == len(expected_text(changes)) - len(DOCUMENT)
    assert client("JSON.GET doc") == expected_text(changes)


@pytest.mark.parametrize("line", ERRORS, ids=lambda line: ascii(line[:40]))
def test_bad_input_changes_nothing(client, line):
    assert ERRORS[line] in client.call(*call_of(line))
    assert client.pipeline("JSON.GET doc", "DBSIZE") == [DOCUMENT, 1]


def test_sizes_are_limited(client):
    megabyte = '"' + "[" * (1 << 20) + '"'
    assert client.call("JSON.SET", "doc", "$", str([0] * 40)) == b"OK"
    assert "32 MiB" in client.call("JSON.SET", "doc", "$[*]", megabyte)
    assert client.call("JSON.SET", "doc", "$", DEEPEST.replace("[]", f"[{megabyte}]")) == b"OK"
    assert "64 MiB" in client("JSON.GET doc $..*")
    assert "64 MiB" in client.call("JSON.GET", "doc", "INDENT", " " * 10_000)


def test_resp3_has_other_shapes(client):
    lines = "HELLO 3", "JSON.TYPE doc n", "JSON.NUMINCRBY doc $.l[*] 1", "JSON.NUMINCRBY doc n 1"
    assert client.pipeline(*lines)[1:] == [[b"integer"], [2, 3.5, None], [2]]


def test_a_document_is_an_ordinary_key(client):
    client.pipeline("EXPIRE doc 900", "JSON.SET doc $ [1]", "JSON.ARRAPPEND doc $ 2", "SET s 1")
    assert client("TTL doc") > 0
    assert client("SCAN 0 TYPE ReJSON-RL") == [b"0", [b"doc"]]
    assert client("JSON.SET s $ 1").startswith("WRONGTYPE")
    assert client.pipeline("COPY doc copy", "JSON.ARRPOP copy") == [1, b"2"]
    payload = client("DUMP doc")
    assert payload.startswith(b"\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x05[1,2]\x00")
    assert client.call("RESTORE", "restored", "0", payload) == b"OK"
    assert client("JSON.MGET restored copy s .") == [b"[1,2]", b"[1]", None]
    assert client.pipeline("WATCH doc", "JSON.CLEAR doc", "MULTI", "PING", "EXEC")[-1] is None
    assert client.pipeline("EXISTS doc", "JSON.DEL doc", "EXISTS doc") == [1, 1, 0]


def test_the_example_of_the_manual_runs(server):
    names = {}
    exec(examples("json.md").replace("Redis(", f"Redis(port={server.port}, "), names)
    names["documents"].client.close()
