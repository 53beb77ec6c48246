"""Finds each new note with RedisVL's HybridQuery, and kills a process halfway.

python -m tests.applications.search.use_hybrid_query URL PID
"""

import os
import signal
import sys

from redisvl.query import HybridQuery
from redisvl.query.filter import Tag

from tests.applications.search.notes import embed
from tests.applications.search.use_redisvl import load

ROUNDS = 10


def names(index, text, topic, **options):
    query = HybridQuery(
        text, "text", embed(topic), "vector", return_fields=["name"], stopwords=None, **options
    )
    return [each["name"] for each in index.query(query)]


if __name__ == "__main__":
    index = load("json", redis_url=sys.argv[1])
    for number in range(ROUNDS):
        if number == ROUNDS // 2:
            os.kill(int(sys.argv[2]), signal.SIGKILL)
        assert names(index, "dog", "cat", filter_expression=Tag("sender") == "Jon Doe") == [
            "n-2",
            "n-3",
        ]
        name = f"new{number}"
        index.load([{"name": name, "text": name, "vector": embed("fish")}], id_field="name")
        assert names(index, name, "fish", combination_method="LINEAR", linear_alpha=0.5)[0] == name
