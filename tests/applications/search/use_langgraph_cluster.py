"""LangGraph's saver and store with a cluster client, while a leader is killed."""

from langgraph.checkpoint.redis import RedisSaver
from langgraph.store.redis import RedisStore
from langgraph.types import Command

from tests.applications.search.leader_kill import connect, kill_leader
from tests.applications.search.notes import NOTES
from tests.applications.search.use_langgraph import INDEX, SHELF, agent, thread

if __name__ == "__main__":
    client = connect()
    saver, store = RedisSaver(redis_client=client), RedisStore(client, index=INDEX)
    saver.setup()
    store.setup()
    graph, names = agent(saver), [f"t-{number}" for number in range(6)]
    for name in names:
        graph.invoke({"steps": [name]}, thread(name), durability="sync")
    for key, (text, metadata) in NOTES.items():
        store.put(SHELF, key, {"text": text, **metadata})

    kill_leader(client, lambda: store.search(SHELF))
    found = store.search(SHELF, query="cat", limit=2)
    assert [(item.key, round(item.score, 3)) for item in found] == [("n-1", 1), ("n-2", 0.707)]
    assert [item.key for item in store.search(SHELF, filter={"year": 2024})] == ["n-3"]
    for name in names:
        result = graph.invoke(Command(resume="yes"), thread(name), durability="sync")
        assert result == {"steps": [name, "drafted", "yes"]}
        assert [each.metadata["step"] for each in saver.list(thread(name))] == [2, 1, 0, -1]
    saver.delete_thread(names[0])
    assert saver.get(thread(names[0])) is None
    store.delete(SHELF, "n-1")
    assert store.get(SHELF, "n-1") is None
