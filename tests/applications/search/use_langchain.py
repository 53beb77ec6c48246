"""langchain-redis' vector store, caches and chat history."""

import sys

from langchain_core.embeddings import Embeddings
from langchain_core.outputs import Generation
from langchain_redis import (
    RedisCache,
    RedisChatMessageHistory,
    RedisSemanticCache,
    RedisVectorStore,
)
from redisvl.query.filter import Num, Tag

from tests.applications.search.notes import NOTES, embed

METADATA = [{"name": "sender", "type": "tag"}, {"name": "year", "type": "numeric"}]


class Topics(Embeddings):
    def embed_query(self, text):
        return embed(text)

    def embed_documents(self, texts):
        return [*map(embed, texts)]


def years(documents):
    return [int(each.metadata["year"]) for each in documents]


def check_vector_store(url, storage):
    settings = {"index_name": storage, "redis_url": url, "storage_type": storage}
    store = RedisVectorStore(Topics(), metadata_schema=METADATA, **settings)
    store.add_texts(*zip(*NOTES.values(), strict=True), keys=[*NOTES])
    found = store.similarity_search_with_score("cat", k=2)
    assert [round(distance, 3) for _, distance in found] == [0, 0.293]
    older_by_jon = (Tag("sender") == "Jon Doe") & (Num("year") < 2024)
    assert years(store.similarity_search("fish", filter=older_by_jon)) == [2022]
    assert years(store.max_marginal_relevance_search("cat", k=2, lambda_mult=0.1)) == [2020, 2024]
    assert years(store.get_by_ids(["n-3"])) == [2024]
    store.delete(["n-1"])
    existing = RedisVectorStore.from_existing_index(embedding=Topics(), **settings)
    assert years(existing.as_retriever().invoke("cat")) == [2022, 2024]


def check_cache(cache, same_question):
    cache.update("What do cats eat?", "model", [Generation(text="Mice")])
    assert [each.text for each in cache.lookup(same_question, "model")] == ["Mice"]
    assert cache.lookup("What do dogs eat?", "model") is None
    cache.clear()
    assert cache.lookup(same_question, "model") is None


def check_history(url):
    history = RedisChatMessageHistory("user-1", redis_url=url, ttl=3600)
    texts = [text for text, _ in NOTES.values()]
    for text in texts:
        history.add_user_message(text)
    # Once the index exists, the constructor reads FT.INFO, and knows only its RESP2 form.
    other = RedisChatMessageHistory("user-2", redis_url=url, protocol=2)
    other.add_ai_message("Another dog")
    assert [message.content for message in history.messages] == texts
    assert [message["content"] for message in history.search_messages("dogs")] == [texts[1]]
    history.clear()
    assert (len(history), len(other)) == (0, 1)


if __name__ == "__main__":
    for url in sys.argv[1:]:
        check_vector_store(url, "hash")
        check_vector_store(url, "json")
        check_cache(RedisCache(redis_url=url, ttl=3600), "What do cats eat?")
        check_cache(RedisSemanticCache(Topics(), redis_url=url), "Food for a cat")
        check_history(url)
