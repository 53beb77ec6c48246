"""Beside any writer, the size and the work of a scan's page follow COUNT, and nothing is missed."""

import sys
from random import Random
from statistics import median

import pytest

from respkv.base.semantics import SCAN_COUNT_SEMANTICS, SCAN_SEMANTICS
from respkv.data.commands.element_probes import probe_elements
from respkv.data.commands.table import resolve
from respkv.data.keyspace.context import READING, WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.storage.prefetch import Probe
from respkv.data.wire.reply import SteppedReply
from tests.data.storage.pair import NOW_MS
from tests.data.storage.stored_keyspace import StoredKeyspace
from tests.harness.simulated import SimulatedServer
from tests.server.node.frontend.placements import placed

KEY, OTHER, SPARE = "{t}key", "{t}other", "{t}spare"
SCANS = ("SCAN", "SSCAN", "HSCAN", "ZSCAN")
BUCKET_MAX = 10  # names with which a page may exceed COUNT, at these sizes
SCRIPT = "redis.call('INCR', KEYS[1]) return redis.call(unpack(ARGV))"


def adding(scan, key, names):
    if scan == "SSCAN":
        return ["SADD", key, *names]
    if scan == "ZSCAN":
        return ["ZADD", key, *[word for name in names for word in ("1", name)]]
    pairs = [word for name in names for word in (name, "1")]
    return ["MSET", *pairs] if scan == "SCAN" else ["HSET", key, *pairs]


def scanning(scan, cursor, count):
    return [scan, *([] if scan == "SCAN" else [KEY]), str(int(cursor)), "COUNT", str(count)]


def names_in(scan, items):
    return [name.decode() for name in (items[::2] if scan in ("HSCAN", "ZSCAN") else items)]


def replacements(scan, names, has_databases):
    """Return transactions after which the scanned names include these, at other positions."""
    fill, refill = adding(scan, KEY, names), ["DEL", OTHER]
    swaps = [["SELECT 1", "FLUSHDB", fill, "SELECT 0", "SWAPDB 0 1"]] if has_databases else []
    if scan == "SCAN":
        return swaps
    removal = {"SSCAN": "SREM", "HSCAN": "HDEL", "ZSCAN": "ZREM"}[scan]
    stores = [["RENAME", OTHER, KEY], ["COPY", OTHER, KEY, "REPLACE"]]
    if scan == "SSCAN":
        stores += [[name, KEY, OTHER] for name in ("SUNIONSTORE", "SINTERSTORE", "SDIFFSTORE")]
    removals = [["DEL", KEY], [removal, KEY, *names[:30]]]
    if scan == "SSCAN":
        removals += [["SPOP", KEY, "5"], ["SPOP", KEY, "200"]]
    if scan == "ZSCAN":
        stores += [["ZUNIONSTORE", KEY, "1", OTHER], ["ZRANGESTORE", KEY, OTHER, "0", "-1"]]
        removals += [["ZREMRANGEBYRANK", KEY, "0", last] for last in ("3", "150")]
        removals += [["ZREMRANGEBYLEX", KEY, "-", "(stable12"], ["ZPOPMAX", KEY, "40"]]
    stored = [[refill, adding(scan, OTHER, names), store] for store in stores]
    return swaps + stored + [[each, fill] for each in removals]


def page_by_any_way(client, call, random, ticket):
    way = random.randrange(5)
    if way == 0:
        return client.call(*call)
    if way == 1:
        return client.call("EVAL", SCRIPT, "1", SPARE, *call)
    writes = [] if way == 2 else [["INCR", SPARE]]
    end = f"RESPKV.ONCE me {ticket} EXEC" if way == 4 else "EXEC"
    return client.pipeline("MULTI", call, *writes, end)[-1][0]


@pytest.mark.parametrize(
    ("where", "scan", "seed"),
    [
        pytest.param(where, scan, seed, marks=[pytest.mark.slow] if seed > 1 else [])
        for where, seeds in (("standalone", (1, 2)), ("leader", (3, 4)), ("cluster", (5,)))
        for scan in SCANS[where == "cluster" :]
        for seed in seeds
    ],
)
def test_pages_follow_count_whatever_replaces_the_names(where, scan, seed):
    random = Random(f"{scan} {seed}")
    stable, count = [f"stable{number}" for number in range(260)], random.choice((15, 30))
    with placed(where, "--hash-max-listpack-entries", "128") as place:
        place.node.call(*adding(scan, KEY, stable))
        cursor, found, present = b"0", set(), {*stable, SPARE}
        for number in range(1, len(stable) // count + 8):
            client = random.choice(place.writable).raw_client()
            cursor, items = page_by_any_way(client, scanning(scan, cursor, count), random, number)
            page = names_in(scan, items)
            assert len(page) <= count + BUCKET_MAX
            assert present.issuperset(page)
            assert int(cursor) < 1 << 31
            found.update(page)
            if cursor == b"0":
                break
            names = [*random.sample(stable, len(stable)), f"new{number}"]
            present.add(names[-1])
            change = random.choice(replacements(scan, names, where != "cluster"))
            client.pipeline("MULTI", *change, "EXEC")
            if number == 6 and where != "cluster":
                node = place.cluster.leader()
                node.call("SAVE")
                node.kill()
                place.cluster.start(node)
                place.cluster.leader()
        assert cursor == b"0"
        assert found.issuperset(stable)


class Driver:
    """Runs each write as an entry of its own, and counts the lines that a read executes."""

    def __init__(self, keyspace, semantics=SCAN_COUNT_SEMANTICS):
        self.keyspace, self.lines = keyspace, []
        keyspace.node.semantics = semantics

    def write(self, *calls):
        keyspace = self.keyspace
        keyspace.begin_entry(1, keyspace.context.index + 1, NOW_MS, keyspace.node.semantics)
        for call in calls:
            self.run(WRITING, call.split() if isinstance(call, str) else call)
        keyspace.end_entry()
        keyspace.rearrange()

    def read(self, call):
        def trace(frame, event, argument):
            self.lines[-1] += 1
            return trace

        self.lines.append(0)
        previous = sys.gettrace()
        sys.settrace(trace if len(self.lines) > 5 else previous)
        try:
            return self.run(READING, call)
        finally:
            sys.settrace(previous)

    def run(self, mode, call):
        argv, outer = [word.encode() for word in call], self.keyspace.context.enter(mode)
        reply = resolve(argv).handler(self.keyspace, argv)
        self.keyspace.context.leave(outer)
        return reply.finish() if isinstance(reply, SteppedReply) else reply

    def scan(self, scan, between, *options, count=50):
        cursor, pages = b"0", []
        while True:
            cursor, items = self.read([*scanning(scan, cursor, count), *options])
            pages.append(names_in(scan, items))
            if cursor == b"0":
                return pages
            between(len(pages))


def with_two_databases(scan, size, keyspace):
    """Return a driver whose first two databases have the same names, in opposite orders."""
    driver, names = Driver(keyspace), [f"name{number}" for number in range(size)]
    driver.write(adding(scan, KEY, names), "SWAPDB 0 1", adding(scan, KEY, names[::-1]))
    return driver, names


@pytest.mark.parametrize("is_paged", [False, True])
@pytest.mark.parametrize("scan", SCANS)
def test_the_names_are_read_once_however_often_they_are_swapped(scan, is_paged):
    keyspace = StoredKeyspace(0, 20_000, (64, 1_024)).keyspace if is_paged else Keyspace()
    driver, names = with_two_databases(scan, 1_000, keyspace)

    def swap(pages):
        keyspace.context.index += 1_500  # a busy server, whose stamps repeat
        driver.write("SWAPDB 0 1")

    pages = driver.scan(scan, swap)
    assert sorted([name for page in pages[3:] for name in page]) == sorted(names)
    assert max(driver.lines) < 2 * median(driver.lines) < 50 * 1_500
    assert not keyspace.node.hash_orders.size_bytes


def test_a_scan_takes_no_older_copy_than_itself():
    """The second scan begins at another node, and then meets the abandoned copy of the first."""
    nodes = [with_two_databases("SSCAN", 300, Keyspace())[0] for _ in range(2)]

    def write(*calls):
        for node in nodes:
            node.write(*calls)

    def begin(node, count):
        cursor, found = b"0", []
        for _ in range(4):
            write("SWAPDB 0 1")
            cursor, page = node.read(scanning("SSCAN", cursor, count))
            found += page
        return cursor, found

    begin(nodes[0], 1)
    write(f"SADD {KEY} late", "SWAPDB 0 1", f"SADD {KEY} late")
    for node in nodes:
        node.keyspace.context.index += 4_096 - 5
    cursor, _ = begin(nodes[1], 5)
    assert b"late" in nodes[0].read(scanning("SSCAN", cursor, 1_000))[1]


def test_copies_stay_within_their_budget_and_abandoned_ones_end(monkeypatch):
    monkeypatch.setattr("respkv.data.commands.common.scan_by_hashes.COPIES_BYTES_MAX", 40_000)
    driver, names = with_two_databases("SCAN", 900, Keyspace())
    orders, cursors, found = driver.keyspace.node.hash_orders, [b"0"] * 3, [set(), set(), set()]
    for _ in range(25):
        for at, cursor in enumerate(cursors):
            if cursor is not None and (at or len(found[0]) < 400):
                driver.write("SWAPDB 0 1")
                cursor, page = driver.run(READING, scanning("SCAN", cursor, 100))
                cursors[at] = None if cursor == b"0" else cursor
                found[at].update(names_in("SCAN", page))
                assert orders.size_bytes < 80_000
    assert found[1] == found[2] == set(names)
    orders.drop_idle(0)
    assert orders.size_bytes
    orders.drop_idle(60_000)
    assert not orders.size_bytes


def test_options_and_changes_since_the_copy_show_in_the_pages():
    def scan_all(scan, change, *options):
        cursor, found = b"0", []
        for number in range(100):
            node.pipeline("SWAPDB 0 1", *(change if number == 4 else []))
            cursor, page = node.call(*scanning(scan, cursor, 1 if number < 4 else 500), *options)
            found += page if number >= 4 else []
            if cursor == b"0":
                return found
        raise AssertionError("the scan does not end")

    with SimulatedServer("--hash-max-listpack-entries", "128") as server:
        node, names = server.leader(), [f"name{number}" for number in range(200)]
        for _ in range(2):
            node.pipeline(adding("SCAN", KEY, names), adding("HSCAN", KEY, names), "SWAPDB 0 1")
        changes = [
            f"HDEL {KEY} name10",
            f"HSET {KEY} name11 new",
            f"HPEXPIRE {KEY} 0 FIELDS 1 name12",
        ]
        found = scan_all("HSCAN", changes, "MATCH", "name1[0-3]")
        assert dict(zip(found[::2], found[1::2], strict=True)) == {
            b"name11": b"new",
            b"name13": b"1",
        }
        assert scan_all("HSCAN", [], "MATCH", "name20", "NOVALUES") == [b"name20"]
        assert scan_all("SCAN", [], "TYPE", "hash") == [KEY.encode()]
        assert scan_all("SCAN", ["DEL name10"], "MATCH", "name1[01]") == [b"name11"]


@pytest.mark.parametrize(
    "trim",
    [
        "ZREMRANGEBYSCORE {key} -inf {last}",
        "ZREMRANGEBYRANK {key} 0 39",
        "ZREMRANGEBYLEX {key} - [{last:05}",
        "ZPOPMIN {key} 40",
    ],
)
@pytest.mark.parametrize("is_paged", [False, True])
@pytest.mark.parametrize("semantics", [SCAN_SEMANTICS, SCAN_COUNT_SEMANTICS])
def test_a_sliding_window_restarts_a_scan_only_in_older_entries(trim, is_paged, semantics):
    def add(numbers):
        return ["ZADD", KEY, *[word for at in numbers for word in (str(at), f"{at:05}")]]

    def slide(pages):
        driver.write(trim.format(key=KEY, last=40 * pages - 1), add([1_000 + pages]))

    keyspace = StoredKeyspace(0, 20_000, (64, 1_024)).keyspace if is_paged else Keyspace()
    driver = Driver(keyspace, semantics)
    driver.write(add(range(600)))
    pages = driver.scan("ZSCAN", slide, count=100)
    assert set().union(*pages) >= {f"{at:05}" for at in range(240, 600)}
    assert len(pages) == (6 if semantics == SCAN_COUNT_SEMANTICS else 4)
    assert (max(map(len, pages)) <= 100) == (semantics == SCAN_COUNT_SEMANTICS)


def test_a_scan_by_hashes_outlasts_the_upgrade(monkeypatch):
    def swap(pages):
        driver.keyspace.node.semantics = SCAN_SEMANTICS if pages < 5 else SCAN_COUNT_SEMANTICS
        driver.write("SWAPDB 0 1")

    monkeypatch.setattr("respkv.data.commands.common.scan_options.SHARE_ITEMS_MIN", 1)
    driver, names = with_two_databases("SSCAN", 400, Keyspace())
    assert set().union(*driver.scan("SSCAN", swap)) == set(names)


def test_a_page_that_depends_on_the_node_is_not_stored_for_retries():
    with SimulatedServer() as server:
        client, cursor = server.leader().raw_client(), b"0"
        client.call(*adding("SSCAN", KEY, [f"name{number}" for number in range(200)]))
        for _ in range(3):
            cursor = client.call(*scanning("SSCAN", cursor, 5))[0]
            client.pipeline(["RENAME", KEY, OTHER], ["RENAME", OTHER, KEY])
        calls = "MULTI", scanning("SSCAN", cursor, 5), "INCR n", "RESPKV.ONCE me 1 EXEC"
        (_, page), count = client.pipeline(*calls)[-1]
        assert (len(page), count) == (5, 1)
        assert "ONCEREPLY" in str(client.pipeline(*calls)[-1])
        assert client.call("GET", "n") == b"1"


def test_the_rows_of_a_cursor_with_a_generation_are_prefetched(monkeypatch):
    driver, probed = Driver(StoredKeyspace(0, 0, (64, 1_024)).keyspace), []
    driver.write(adding("SSCAN", KEY, [f"name{number}" for number in range(300)]))
    cursor = driver.read(scanning("SSCAN", b"0", 200))[0]
    value = driver.keyspace.lookup(KEY.encode())
    monkeypatch.setattr(value.subtables()[0], "probe_rows", lambda *call: probed.append(call[:2]))
    argv = [word.encode() for word in scanning("SSCAN", cursor, 10)]
    probe_elements(value, resolve(argv), argv, 1, Probe())
    assert probed == [(90, 100)]
