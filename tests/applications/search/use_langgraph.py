"""LangGraph's savers and stores."""

import asyncio
import operator
import sys
from typing import Annotated, TypedDict

import redis
from langgraph.checkpoint.redis import AsyncRedisSaver, RedisSaver, ShallowRedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import AsyncRedisStore, RedisStore
from langgraph.types import Command, interrupt

from tests.applications.search.notes import NOTES, embed

INDEX = {"dims": 3, "embed": lambda texts: [*map(embed, texts)], "fields": ["text"]}
SHELF = ("notes", "user-1")


class State(TypedDict):
    steps: Annotated[list[str], operator.add]


def agent(saver):
    builder = StateGraph(State)
    builder.add_node("draft", lambda state: {"steps": ["drafted"]})
    builder.add_node("review", lambda state: {"steps": [interrupt("send it?")]})
    return builder.add_edge(START, "draft").add_edge("draft", "review").compile(saver)


def thread(name):
    return {"configurable": {"thread_id": name}}


def check_saver(url, kind, history):
    with kind.from_conn_string(url, ttl={"default_ttl": 60}) as saver:
        saver.setup()
        graph = agent(saver)
        for name in ("t-1", "t-2"):
            graph.invoke({"steps": [name]}, thread(name), durability="sync")
        assert graph.get_state(thread("t-1")).next == ("review",)
        result = graph.invoke(Command(resume="yes"), thread("t-1"), durability="sync")
        assert result == {"steps": ["t-1", "drafted", "yes"]}
        assert [each.metadata["step"] for each in saver.list(thread("t-1"))] == history
        assert len([*saver.list(None, filter={"source": "loop", "step": 2})]) == 1
        saver.delete_thread("t-1")
        assert saver.get(thread("t-1")) is None
        assert graph.get_state(thread("t-2")).values == {"steps": ["t-2", "drafted"]}
        with redis.from_url(url) as client:
            assert 0 < client.ttl(client.keys("checkpoint:t-2:*")[0]) <= 3600
            client.flushall()


def check_store(url):
    with RedisStore.from_conn_string(url, index=INDEX) as store:
        store.setup()
        store.put(("notes", "user-2"), "n-1", {"text": "another cat"}, ttl=60)
        store.put(SHELF, "n-1", {"text": "a dog, to be replaced"})
        for key, (text, metadata) in NOTES.items():
            store.put(SHELF, key, {"text": text, **metadata})
        assert store.get(SHELF, "n-1").value["year"] == 2020
        found = store.search(SHELF, query="cat", limit=2)
        assert [(item.key, round(item.score, 3)) for item in found] == [("n-1", 1), ("n-2", 0.707)]
        assert [item.key for item in store.search(SHELF, filter={"year": 2024})] == ["n-3"]
        assert len(store.search(("notes",))) == 4
        assert store.list_namespaces(prefix=("notes",)) == [SHELF, ("notes", "user-2")]
        assert store.list_namespaces(suffix=("user-1",)) == [SHELF]
        store.delete(SHELF, "n-1")
        assert store.get(SHELF, "n-1") is None
        for parent, key in (((), "profile"), (("users",), "settings")):
            names = ("bob", "will", "bobs") if parent else ("bob", "will")  # "will" is a stopword
            for name in names:
                assert store.get((*parent, name), key) is None
                store.put((*parent, name), key, {"name": name})
            for name in names:
                assert store.get((*parent, name), key).value == {"name": name}


async def check_asyncio(url):
    async with AsyncRedisSaver.from_conn_string(url) as saver:
        await agent(saver).ainvoke({"steps": []}, thread("t-3"))
        result = await agent(saver).ainvoke(Command(resume="no"), thread("t-3"))
        assert result == {"steps": ["drafted", "no"]}
    async with AsyncRedisStore.from_conn_string(url, index=INDEX) as store:
        await store.aput(SHELF, "n-4", {"text": "dog"})
        found = await store.asearch(SHELF, query="dog")
        assert [item.key for item in found] == ["n-4", "n-2", "n-3"]


if __name__ == "__main__":
    for url in sys.argv[1:]:
        check_saver(url, RedisSaver, history=[2, 1, 0, -1])
        check_saver(url, ShallowRedisSaver, history=[2])
        check_store(url)
        asyncio.run(check_asyncio(url))
