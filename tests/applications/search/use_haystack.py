"""Haystack's document store for Valkey, whose client is GLIDE."""

import asyncio
import sys
from urllib.parse import urlsplit

from haystack import Document
from haystack_integrations.components.retrievers.valkey import ValkeyEmbeddingRetriever
from haystack_integrations.document_stores.valkey import ValkeyDocumentStore

from tests.applications.search.notes import NOTES, embed

RECENT = {"field": "meta.year", "operator": ">", "value": 2020}
BY_JON = {"field": "meta.sender", "operator": "==", "value": "Jon Doe"}


def ids(documents):
    return [each.id for each in documents]


async def check_async(store):
    assert await store.count_documents_async() == 2
    assert ids(await store.filter_documents_async(BY_JON)) == ["n-2"]
    await store.close_async()


if __name__ == "__main__":
    for url in map(urlsplit, sys.argv[1:]):
        store = ValkeyDocumentStore(
            [(url.hostname, url.port)],
            embedding_dim=3,
            metadata_fields={"sender": str, "year": int},
            request_timeout=30_000,
        )
        store.write_documents(
            [
                Document(id=name, content=text, meta=metadata, embedding=embed(text))
                for name, (text, metadata) in NOTES.items()
            ]
        )
        assert store.count_documents() == 3
        assert sorted(ids(store.filter_documents(RECENT))) == ["n-2", "n-3"]
        retriever = ValkeyEmbeddingRetriever(document_store=store)
        assert ids(retriever.run(embed("cat"))["documents"]) == ["n-1", "n-2", "n-3"]
        assert ids(retriever.run(embed("fish"), filters=BY_JON)["documents"]) == ["n-3", "n-2"]
        store.delete_documents(["n-3"])
        asyncio.run(check_async(store))
        store.delete_all_documents()
        assert store.count_documents() == 0
        store.close()
