"""RedisVL with a cluster client, before and after a leader is killed."""

from functools import partial

from redisvl.query import CountQuery

from tests.applications.search.leader_kill import connect, kill_leader
from tests.applications.search.use_redisvl import (
    check_aggregations,
    check_extensions,
    check_queries,
    load,
)

if __name__ == "__main__":
    client = connect()
    for storage in ("hash", "json"):
        index = load(storage, redis_client=client)
        check_queries(index)
        if storage == "hash":
            kill_leader(client, partial(check_queries, index))
            check_queries(index)
        check_aggregations(index)
        assert index.query(CountQuery()) == index.info()["num_docs"] == 3
        index.delete()
        assert not index.exists()
        assert client.keys("*", target_nodes="primaries") == []
    check_extensions(redis_client=client)
