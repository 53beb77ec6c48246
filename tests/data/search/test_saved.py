"""A restart uses a saved index, and its searches are right whatever that file holds."""

import io
import os
import pickle
import shutil
from random import Random

import pytest
from xxhash import xxh3_128

from respkv.data.search.index.index import Index
from respkv.data.search.index.structures.columns import Column, Memory
from respkv.data.search.schema import parse_schema
from respkv.server.daemon.search import index_file
from respkv.server.daemon.search.saved_indexes import DOCUMENTS_MIN
from tests.data.search.test_consistency import COUNT, CREATE, fill
from tests.fuzz.search_queries import DEFINITION, answer, random_document, random_search
from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until


def new_index():
    return Index(b"i", parse_schema((DEFINITION + "L2").encode().split()))


@pytest.mark.slow
def test_a_saved_index_of_other_documents_answers_like_a_new_one(tmp_path):
    rng, old, new = Random(1), new_index(), new_index()
    documents = {b"k%d" % number: random_document(rng) for number in range(300)}
    old.put_all(list(documents.items()))
    with open(tmp_path / "file", "wb") as file:
        index_file.save(old, file, False, lambda: True)
    documents |= {b"k%d" % rng.randrange(400): random_document(rng) for _ in range(150)}
    documents = dict(rng.sample(list(documents.items()), 250))
    with open(tmp_path / "file", "rb") as file:
        restored = index_file.load(file)
    for index in (restored, new):
        index.put_all(list(documents.items()))
        index.end_build()
    for arguments in [random_search(rng) for _ in range(300)]:
        assert answer(restored, arguments, documents) == answer(new, arguments, documents)
    counts = [index.info(1, 0).build(3)["hash_indexing_failures"] for index in (restored, new)]
    assert counts[0] == counts[1] > 0


def test_a_column_grows_beyond_its_copies_also_after_a_load():
    column = Column(Memory(), int)
    for position in range(0, 600_000, 1_000):
        column.set(position, position)
        if position == 200_000:
            saved_column = pickle.dumps(column, 5)
            assert len(saved_column) < 4_000_000
            column = pickle.loads(saved_column)
    assert column.values[:600_000:1_000].tolist() == list(range(0, 600_000, 1_000))


def test_a_save_that_a_change_overtakes_is_abandoned():
    with pytest.raises(index_file.Abandoned):
        index_file.save(new_index(), io.BytesIO(), False, lambda: False)


def test_a_file_can_name_no_other_code(tmp_path):
    content = pickle.dumps(os.getcwd)
    (tmp_path / "file").write_bytes(content + xxh3_128(content).digest())
    with open(tmp_path / "file", "rb") as file, pytest.raises(pickle.UnpicklingError):
        index_file.load(file)


@pytest.mark.slow
def test_the_file_follows_stops_crashes_damage_and_a_drop(tmp_path):
    def files():
        return [path for path in server.directory.glob("search-*") if not path.suffix]

    def call(*commands):
        with Client(server.port) as client:
            wait_until(lambda: b"\nready:1" in client.call("INFO", "respkv"))
            return client.pipeline(*commands)

    first = ["FT.SEARCH", "idx", "@n:[-inf 3]", "NOCONTENT"]
    with ServerProcess(tmp_path / "data") as server:
        with Client(server.port) as client:
            fill(client, DOCUMENTS_MIN)
            assert client.call(CREATE.split()) == b"OK"
            wait_until(lambda: client.call(COUNT.split()) == [DOCUMENTS_MIN])
        assert server.stop() == 0
        (file,) = files()
        stored = file.stat().st_mtime_ns
        server.start()
        call("DEL doc:1", "HSET doc:2 n 9", "HSET doc:new n 0")
        server.kill()
        server.start()
        assert call(first, COUNT) == [[2, b"doc:3", b"doc:new"], [DOCUMENTS_MIN]]
        assert (file.stat().st_mtime_ns, "unusable" in server.log_text()) == (stored, False)

        server.kill()
        shutil.copyfile(__file__, file)
        server.start()
        assert call(first) == [[2, b"doc:3", b"doc:new"]]
        assert "its checksum is wrong" in server.log_text()
        wait_until(lambda: files() and file.stat().st_size > 100_000)
        saved = file.read_bytes()
        call("FT.DROPINDEX idx")
        wait_until(lambda: not files())

        server.kill()
        of_user = server.directory / f"search-{'c' * 32}"
        of_user.write_text("a cached result")
        file.write_bytes(saved)
        file.with_suffix(".tmp").write_bytes(saved[:1000])
        server.start()
        wait_until(lambda: list(server.directory.glob("search-*")) == [of_user])
