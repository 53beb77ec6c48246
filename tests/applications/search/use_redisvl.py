"""RedisVL's indexes, queries, aggregations, semantic cache, message history and router."""

import asyncio
import sys

from redisvl.extensions.cache.llm import SemanticCache
from redisvl.extensions.message_history import SemanticMessageHistory
from redisvl.extensions.router import Route, SemanticRouter
from redisvl.index import AsyncSearchIndex, SearchIndex
from redisvl.query import (
    AggregateHybridQuery,
    CountQuery,
    FilterQuery,
    MultiVectorQuery,
    TextQuery,
    Vector,
    VectorQuery,
    VectorRangeQuery,
)
from redisvl.query.filter import Geo, GeoRadius, Num, Tag, Text
from redisvl.redis.utils import array_to_buffer
from redisvl.utils.vectorize import CustomVectorizer

from tests.applications.search.notes import NOTES, embed

FIELDS = [
    {"name": "name", "type": "tag"},
    {"name": "text", "type": "text"},
    {"name": "sender", "type": "tag"},
    {"name": "year", "type": "numeric", "attrs": {"sortable": True}},
    {"name": "place", "type": "geo"},
    {"name": "vector", "type": "vector", "attrs": {"dims": 3, "algorithm": "hnsw"}},
]


def load(storage, **connection):
    schema = {"index": {"name": "notes", "storage_type": storage}, "fields": FIELDS}
    index = SearchIndex.from_dict(schema, **connection)
    assert not index.exists()
    index.create()
    for longitude, (name, (text, metadata)) in enumerate(NOTES.items()):
        vector = embed(text) if storage == "json" else array_to_buffer(embed(text), "float32")
        record = {"name": name, "text": text, "place": f"{longitude},50", "vector": vector}
        index.load([record | metadata], id_field="name")
    return index


def check_queries(index):
    def names(query):
        return [each["name"] for each in index.query(query.return_fields("name"))]

    found = index.query(VectorQuery(embed("cat"), "vector"))
    assert [round(float(each["vector_distance"]), 3) for each in found] == [0, 0.293, 1]
    by_jon = Tag("sender") == "Jon Doe"
    assert names(VectorQuery(embed("fish"), "vector", filter_expression=by_jon)) == ["n-3", "n-2"]
    assert names(VectorRangeQuery(embed("cat"), "vector", distance_threshold=0.5)) == ["n-1", "n-2"]
    assert names(TextQuery("sleeping fish", "text", stopwords=None)) == ["n-3", "n-1"]
    assert names(FilterQuery(Num("year") > 2020).sort_by("year", asc=False)) == ["n-3", "n-2"]
    assert names(FilterQuery((Text("text") % "sle*") & (Tag("sender") != "Jon Doe"))) == ["n-1"]
    assert names(FilterQuery(Geo("place") == GeoRadius(1.1, 50, 20, "km"))) == ["n-2"]
    assert [len(page) for page in index.paginate(FilterQuery(), page_size=2)] == [2, 1]


def check_aggregations(index):
    settings = {"return_fields": ["name"], "num_results": 2}
    hybrid = AggregateHybridQuery(
        "dog", "text", embed("cat"), "vector", alpha=0.3, stopwords=None, **settings
    )
    assert [each["name"] for each in index.query(hybrid)] == ["n-2", "n-1"]
    vectors = [Vector(vector=embed(topic), field_name="vector") for topic in ("cat", "dog")]
    assert [each["name"] for each in index.query(MultiVectorQuery(vectors, **settings))] == [
        "n-2",
        "n-1",
    ]
    index.update_by_filter(Tag("sender") == "Jon Doe", {"sender": "jon"})
    assert index.query(CountQuery(Tag("sender") == "jon")) == 2


async def check_existing(url, schema):
    async with await AsyncSearchIndex.from_existing("notes", redis_url=url) as index:
        assert index.schema.index == schema.index
        assert index.schema.fields["vector"].attrs == schema.fields["vector"].attrs
        assert await index.query(CountQuery(Num("year") <= 2022)) == 2
        assert await index.clear() == 3
        await index.delete()


def check_extensions(**connection):
    settings = {**connection, "vectorizer": CustomVectorizer(embed), "distance_threshold": 0.1}
    cache = SemanticCache("answers", ttl=3600, **settings)
    cache.store("What do cats eat?", "Mice")
    assert [hit["response"] for hit in cache.check("Food for a cat")] == ["Mice"]
    assert cache.check("Food for a dog") == []
    history = SemanticMessageHistory("chat", **settings)
    for text in ("my cat", "my dog", "my fish"):
        history.add_message({"role": "user", "content": text})
    assert history.get_recent(top_k=2, as_text=True) == ["my dog", "my fish"]
    assert history.get_relevant("cats", as_text=True) == ["my cat"]
    routes = [Route(name=topic, references=[f"my {topic}"]) for topic in ("cat", "dog")]
    router = SemanticRouter("topics", routes, settings["vectorizer"], **connection)
    assert (router("a barking dog").name, router("a fish").name) == ("dog", None)


if __name__ == "__main__":
    for url in sys.argv[1:]:
        for storage in ("hash", "json"):
            index = load(storage, redis_url=url)
            check_queries(index)
            check_aggregations(index)
            asyncio.run(check_existing(url, index.schema))
        check_extensions(redis_url=url)
