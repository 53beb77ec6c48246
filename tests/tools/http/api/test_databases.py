"""`?db=N` on the routes that read or write keys."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.tools.http.api.conftest import ADMIN, run

pytestmark = pytest.mark.system


@pytest.fixture
def admin(locked):
    run(locked, "FLUSHALL")
    locked.auth = ADMIN
    return locked


def test_each_route_acts_on_the_database_that_it_is_given(admin):
    created = admin.put("/kv/k?db=3&ttl=100", json={"value": {"a": 1}})
    assert created.headers["Location"] == "/kv/k?db=3"
    assert admin.get("/kv/k").status_code == 404
    assert admin.patch("/kv/k?db=3", json={"value": {"b": 2}}).json() == {"value": {"a": 1, "b": 2}}
    assert admin.get("/kv?db=3").json()["items"] == [{"key": "k"}]
    assert admin.get("/browse?db=3").json()["keys"] == ["k"]
    assert admin.post("/browse/details?db=3", json=["k"]).json()[0]["type"] == "string"
    assert admin.post("/kv:batch?db=3", json=[{"get": "k"}]).json()[0]["status"] == 200
    assert admin.post("/command?db=3", json=["DBSIZE"]).json() == {"result": 1}
    assert admin.post("/upstash?db=3", json=["DBSIZE"]).json() == {"result": 1}
    for route in "pipeline", "multi-exec":
        assert admin.post(f"/upstash/{route}?db=3", json=[["DBSIZE"]]).json() == [{"result": 1}]
    assert admin.delete("/kv/k?db=3").status_code == 204
    generated = admin.post("/kv?db=3", json={"value": 1}).headers["Location"]
    assert admin.get(generated).json() == {"value": 1}
    assert run(admin, "DBSIZE") == 0


def test_concurrent_reads_of_several_databases_stay_apart(admin):
    for db in range(4):
        admin.put(f"/kv/k?db={db}", json={"value": db})
    wanted = [*range(4)] * 25
    with ThreadPoolExecutor(16) as threads:
        found = threads.map(lambda db: admin.get(f"/kv/k?db={db}").json()["value"], wanted)
    assert list(found) == wanted


def test_an_idempotency_key_belongs_to_one_database(admin):
    def increment(db):
        once = {"Idempotency-Key": "one database"}
        return admin.post(f"/command?db={db}", json=["INCR", "n"], headers=once)

    assert increment(1).json() == increment(1).json() == {"result": 1}
    assert increment(2).status_code == 422
    assert admin.get("/kv/n?db=1").json() == {"value": 1}


@pytest.mark.parametrize("db", ["16", "-1", "", "one", "1&db=2", "١", "9" * 30])
def test_a_wrong_database_is_refused_without_a_write(admin, db):
    assert admin.put(f"/kv/k?db={db}", json={"value": 1}).status_code == 400
    assert admin.post(f"/command?db={db}", json=["SET", "k", 1]).status_code == 400
    assert admin.post(f"/upstash?db={db}", json=["SET", "k", 1]).status_code == 400
    assert admin.get(f"/browse?db={db}").status_code == 400
    assert "keys=" not in run(admin, "INFO", "keyspace")


def test_another_database_needs_the_permission_to_select(admin):
    run(admin, "ACL", "SETUSER", "stays", "reset", "on", ">pw", "~*", "+@read")
    assert admin.get("/kv/k?db=1", auth=("stays", "pw")).status_code == 403
    assert admin.get("/kv/k?db=0", auth=("stays", "pw")).status_code == 404


def test_cluster_mode_has_only_database_0(http_cluster):
    with http_cluster.client() as http:
        refused = http.put("/kv/k?db=1", json={"value": 1})
        assert (refused.status_code, "cluster mode" in refused.text) == (400, True)
        assert http.get("/browse?db=1").status_code == 400
        assert http.get("/browse?db=0").status_code == 200
