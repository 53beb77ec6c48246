"""FT.AGGREGATE, FT.CURSOR and FT.ALTER, as a client sees them."""

import pytest

from tests.data.search.test_consistency import MANY, fill
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedReplicatedCluster

CREATE = "FT.CREATE idx PREFIX 1 doc: SCHEMA title TEXT color TAG n NUMERIC"
DOCUMENTS = (
    "HSET doc:a title 'red red shoe' color Red n 10 extra x",
    "HSET doc:b title 'red hat' color Red n 2",
    "HSET doc:c title hat color blue n 3",
    "HSET doc:d title sock",
)


@pytest.fixture
def client(server):
    with InlineClient(server) as client:
        assert client.pipeline(*DOCUMENTS, CREATE)[-1] == b"OK"
        yield client


@pytest.fixture
def group():
    with SimulatedReplicatedCluster() as group:
        assert InlineClient(group.leader()).pipeline(*DOCUMENTS, CREATE)[-1] == b"OK"
        yield group


def text_of(reply):
    if isinstance(reply, list):
        return f"[{' '.join(map(text_of, reply))}]"
    return reply.decode() if isinstance(reply, bytes) else str(reply)


def test_expressions(client):
    for expression, value in {
        "1 + 2 * @n ^ 2": "201",
        "-@n % 4 / 8": "-0.25",
        "1 / 3": "0.333333333333",
        "@n / 0": "inf",
        "@n > 9 && !(@color == 'red' || @n == $p)": "1",
        "case(exists(@color), upper(substr(@title, 4, 3)), 0)": "RED",
        "substr(@title, 4, -5)": "red",
        "substr(@title, -4, -9)": "",
        "format('%s:%s', @color, floor(sqrt(@n)))": "Red:3",
        "split('a, b')": "[a b]",
        "timefmt(day(86400 * 366 + 5))": "1971-01-02T00:00:00Z",
    }.items():
        reply = client(f'FT.AGGREGATE idx shoe APPLY "{expression}" AS x PARAMS 2 p 3')
        assert text_of(reply[1][-1]) == value, expression


def test_reducers(client):
    for reducer, value in {
        "COUNT 0": "4",
        "COUNT_DISTINCT 1 @color": "2",
        "SUM 1 @n": "15",
        "MIN 1 @n": "2",
        "MAX 1 @n": "10",
        "AVG 1 @n": "5",
        "STDDEV 1 @n": "4.35889894354",
        "QUANTILE 2 @n 0.5": "3",
        "TOLIST 1 @color": "[Red blue]",
        "FIRST_VALUE 4 @title BY @n ASC": "red hat",
    }.items():
        reply = client(f"FT.AGGREGATE idx * GROUPBY 0 REDUCE {reducer} AS x")
        assert text_of(reply) == f"[1 [x {value}]]"


@pytest.mark.parametrize(
    ("stages", "rows"),
    [
        ("LIMIT 0 2 SORTBY 2 @n ASC", "[[n 2] [n 3]]"),
        ("LIMIT 0 2 FILTER @n>2 SORTBY 2 @n ASC", "[[n 3]]"),
        ("SORTBY 2 @n ASC FILTER @n>2 LIMIT 0 2", "[[n 3]]"),
        ("SORTBY 2 @n ASC MAX 1 LIMIT 1 2", "[[n 3] [n 10]]"),
        ("LIMIT 1 3 SORTBY 2 @n ASC MAX 1", "[[n 3]]"),
        ("SORTBY 2 @n ASC LIMIT 0 1 LIMIT 2 1", "[[n 10]]"),
        ("FILTER exists(@n) LIMIT 0 1 APPLY -@n AS m SORTBY 2 @m DESC", "[[n 2 m -2]]"),
        ("GROUPBY 1 @n LIMIT 0 1 SORTBY 2 @n ASC", "[[n 2]]"),
        ("LIMIT 0 1 GROUPBY 1 @n SORTBY 2 @n ASC", "[[n 10]]"),
        ("SORTBY 2 @n ASC LIMIT 0 2 SORTBY 2 @n DESC", "[[n 3] [n 2]]"),
    ],
)
def test_sortby_max_and_limit_are_one_step(client, stages, rows):
    assert text_of(client(f"FT.AGGREGATE idx * {stages}")[1:]) == rows


def test_sortby_keeps_ten_rows_unless_it_is_given_a_count(client):
    client.pipeline(*[f"HSET doc:{n} n {n}" for n in range(20)])
    for stages, count in {"": 10, "MAX 0": 10, "MAX 15": 15, "LIMIT 0 99": 24}.items():
        total, *rows = client(f"FT.AGGREGATE idx * SORTBY 1 @n {stages}")
        assert (total, len(rows)) == (24, count), stages
    reply = client("FT.AGGREGATE idx * SORTBY 1 @n GROUPBY 0 REDUCE COUNT 0 AS c")
    assert text_of(reply) == "[1 [c 10]]"


def test_only_exists_reads_a_field_that_a_document_lacks(client):
    client("FT.CREATE json ON JSON SCHEMA $.n AS n NUMERIC")
    client("""JSON.SET a $ '{"n":10}'""")
    client("""JSON.SET b $ '{"n":null}'""")
    for load in "", "LOAD 1 @n":
        assert text_of(client(f"FT.AGGREGATE json * {load} FILTER @n==10")) == "[1 [n 10]]"
    client("JSON.SET c $ {}")
    for start in "idx *", "idx * LOAD *", "idx * LOAD 3 extra AS n", "json *", "json * LOAD 1 @n":
        for stage in "APPLY @n==1 AS x", "FILTER !@n", "APPLY upper(@n) AS x":
            reply = client(f"FT.AGGREGATE {start} {stage}")
            assert reply.endswith("consider using EXISTS if applicable for n"), (start, stage)
        assert client(f"FT.AGGREGATE {start} FILTER exists(@n)&&@n==7") == [0]
        assert client(f"FT.AGGREGATE {start} GROUPBY 1 @n FILTER @n==7") == [0]


def test_stages(client):
    for call, reply in {
        "* GROUPBY 1 @color REDUCE COUNT 0 AS c": "[3 [color Red c 2] [color blue c 1] [color None c 1]]",
        "* SORTBY 2 @n DESC LIMIT 1 2": "[4 [n 3] [n 2]]",
        """* FILTER "@title == 'hat' && @n < 5\"""": "[1 [title hat n 3]]",
        "shoe LOAD 4 @__key extra AS e": "[1 [__key doc:a e x]]",
        "sock LOAD *": "[1 [title sock]]",
        "hat SCORER DOCSCORE ADDSCORES": "[2 [__score 1] [__score 1]]",
        "hat SCORER TFIDF ADDSCORES LIMIT 0 1 APPLY @__score^0 AS one": "[2 [__score 1.584962500721156 one 1]]",
    }.items():
        assert text_of(client(f"FT.AGGREGATE idx {call}")) == reply


def test_stages_compute_with_json_values_in_every_dialect(client):
    client("FT.CREATE json ON JSON SCHEMA $.n AS n NUMERIC $.tags AS tags TAG")
    client("""JSON.SET a $ '{"n":5,"tags":["x","y"]}'""")
    client("""JSON.SET b $ '{"n":10,"tags":["y"]}'""")
    each_tag = """LOAD 3 $.tags AS t APPLY "split(@t, ',', '[]\\"')" AS tag GROUPBY 1 @tag"""
    for dialect in (2, 3):
        for stages, reply in {
            "LOAD 1 @n SORTBY 2 @n DESC": "[2 [n 10] [n 5]]",
            "FILTER @n>4 GROUPBY 0 REDUCE SUM 1 @n AS sum": "[1 [sum 15]]",
            f"{each_tag} REDUCE COUNT 0 AS c": "[2 [tag x c 1] [tag y c 2]]",
        }.items():
            assert text_of(client(f"FT.AGGREGATE json * {stages} DIALECT {dialect}")) == reply
    assert text_of(client("FT.AGGREGATE json * LOAD 1 @n DIALECT 3")) == "[2 [n [5]] [n [10]]]"


def test_load_gives_the_whole_json_array(client):
    client("FT.CREATE json ON JSON SCHEMA $.n AS n NUMERIC $.tags AS tags TAG SORTABLE")
    client("""JSON.SET a $ '{"n":[5,6],"tags":["x","y"]}'""")
    for stages in ("", "FILTER exists(@tags)", "SORTBY 1 @n", "GROUPBY 2 @tags @n"):
        reply = client(f"FT.AGGREGATE json * LOAD 2 @tags @n {stages} DIALECT 2")
        assert text_of(reply) == '[1 [tags ["x","y"] n [5,6]]]'
    reply = client("FT.AGGREGATE json * LOAD 1 @n APPLY @n*2 AS twice DIALECT 2")
    assert text_of(reply) == "[1 [n [5,6] twice 10]]"


def test_what_cannot_run_is_refused_by_name(client):
    for stages, cause in {
        "APPLY @extra AS x": "'extra' not loaded",
        "GROUPBY 1 @color SORTBY 1 @n": "'n' not loaded",
        "APPLY @title+1 AS x": "Could not convert 'red red shoe'",
        "APPLY matched_terms(1) AS x": "'matched_terms' is not supported",
        "APPLY 1+ AS x": "Syntax error at offset 2",
        f"APPLY {'(' * 500}1 AS x": "nested at most",
        "GROUPBY 0 REDUCE HLL 1 @n": "'HLL' is not supported",
        "REDUCE COUNT 0": "must follow GROUPBY",
    }.items():
        assert cause in client(f"FT.AGGREGATE idx * {stages}")


def test_a_cursor_returns_the_rows_of_one_instant_once(client):
    fill(client)
    (_, *rows), cursor = client("FT.AGGREGATE idx * LOAD 1 @__key WITHCURSOR COUNT 500")
    assert (len(rows), client("DEL doc:999 doc:d")) == (500, 2)
    while cursor:
        ended = cursor
        (_, *more), cursor = client(f"FT.CURSOR READ idx {cursor} COUNT 300")
        rows += more
    assert len({key for _, key in rows}) == len(rows) == MANY + len(DOCUMENTS)
    assert client(f"FT.CURSOR READ idx {ended}").startswith("Cursor not found")


def test_a_long_list_arrives_whole(client):
    fill(client)
    reply = client("FT.AGGREGATE idx * GROUPBY 0 REDUCE TOLIST 1 @n AS all")
    assert sorted(map(int, reply[1][1])) == list(range(1, MANY + 1))


def test_a_lost_cursor_gives_an_error(group):
    leader, other = group.leader(), group.followers()[0]
    client = InlineClient(leader)
    deleted, idle, lost = (
        client(f"FT.AGGREGATE idx * WITHCURSOR COUNT 1 MAXIDLE {ms}")[1] for ms in (0, 500, 0)
    )
    assert client(f"FT.CURSOR DEL idx {deleted}") == b"OK"
    group.advance(1)
    for cursor in (deleted, idle):
        assert client(f"FT.CURSOR READ idx {cursor}").startswith("Cursor not found")
    assert client(f"FT.CURSOR READ idx {lost}")[1] == lost
    leader.kill()
    assert InlineClient(other).until_run(f"FT.CURSOR READ idx {lost}").startswith("Cursor not")


@pytest.mark.slow
def test_an_added_field_finds_old_documents_on_every_node(group):
    client = InlineClient(group.followers()[0])
    assert client("FT.ALTER idx SCHEMA ADD extra TAG") == b"OK"
    assert "Duplicate field" in client("FT.ALTER idx SCHEMA ADD extra TEXT")
    assert "may not have the name" in client("FT.ALTER idx SCHEMA ADD SORTABLE m TAG")
    assert group.leader().call("SAVE") == b"OK"
    for node in group.nodes:
        node.kill()
    group.start(*group.nodes)
    for node in group.nodes:
        found = InlineClient(node).until_run("FT.SEARCH idx '@extra:{x} shoe' NOCONTENT")
        assert found == [1, b"doc:a"]


def test_json_false_is_false(client):
    client("FT.CREATE orders ON JSON PREFIX 1 order: SCHEMA $.paid AS paid TAG")
    for key, paid in ("order:1", "true"), ("order:2", "false"):
        client.call("JSON.SET", key, "$", f'{{"paid": {paid}}}')
    for load in "LOAD 2 @__key @paid", "LOAD 4 @__key $.paid AS paid", "LOAD 1 @__key":
        for condition, row in ("@paid", "order:1 paid 1"), ("!@paid", "order:2 paid 0"):
            reply = client(f"FT.AGGREGATE orders * {load} FILTER {condition}")
            assert text_of(reply[1:]) == f"[[__key {row}]]", load


def test_sorting_ignores_the_case_of_sortable_fields(client):
    fields = "s TEXT SORTABLE s AS tag TAG SORTABLE s AS raw TEXT SORTABLE UNF"
    client(f"FT.CREATE people PREFIX 1 person: SCHEMA {fields}")
    client.pipeline(*[f"HSET person:{name} s {name}" for name in ("Young", "de", "Abbot")])
    for stages, expected in {
        "SORTBY 1 @s": "Abbot de Young",
        "SORTBY 2 @tag DESC": "Young de Abbot",
        "GROUPBY 1 @s SORTBY 1 @s": "Abbot de Young",
        "SORTBY 1 @raw": "Abbot Young de",
    }.items():
        rows = client(f"FT.AGGREGATE people * {stages}")[1:]
        assert b" ".join(row[1] for row in rows).decode() == expected
