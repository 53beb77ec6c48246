"""LlamaIndex's vector store."""

import asyncio
import sys

from llama_index.core import MockEmbedding, QueryBundle, VectorStoreIndex
from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import MetadataFilter, MetadataFilters
from llama_index.vector_stores.redis import RedisVectorStore
from redisvl.index import SearchIndex
from redisvl.schema import IndexSchema

from tests.applications.search.notes import NOTES, embed

FIELDS = [
    *({"name": name, "type": "tag"} for name in ("id", "doc_id", "sender")),
    {"name": "text", "type": "text"},
    {"name": "year", "type": "numeric"},
    {"name": "vector", "type": "vector", "attrs": {"dims": 3, "algorithm": "flat"}},
]
CAT = QueryBundle("cat", embedding=embed("cat"))


def open_index(url, schema):
    store = RedisVectorStore(schema, redis_url=url)
    # The default transformation loads a tokenizer, which is slow.
    return VectorStoreIndex.from_vector_store(store, MockEmbedding(3), transformations=[list])


def ranking(found):
    return [(each.node_id, round(each.score, 3)) for each in found]


def check(url):
    index = open_index(url, IndexSchema.from_dict({"index": {"name": "notes"}, "fields": FIELDS}))
    for key, (text, metadata) in NOTES.items():
        node = TextNode(id_=key, text=text, metadata=metadata, embedding=embed(text))
        node.relationships[NodeRelationship.SOURCE] = RelatedNodeInfo(node_id=f"file/{key}")
        index.insert_nodes([node])
    assert ranking(index.as_retriever().retrieve(CAT)) == [("n-1", 1), ("n-2", 0.707)]
    by_jon = MetadataFilter(key="sender", value="Jon Doe")
    recent = MetadataFilter(key="year", value=2022, operator=">")
    retriever = index.as_retriever(filters=MetadataFilters(filters=[by_jon, recent]))
    assert ranking(retriever.retrieve(CAT)) == [("n-3", 0)]
    (node,) = index.vector_store.get_nodes(["n-2"])
    assert (node.text, node.metadata) == NOTES["n-2"]
    index.delete_ref_doc("file/n-1")

    existing = open_index(url, SearchIndex.from_existing("notes", redis_url=url).schema)
    found = asyncio.run(existing.as_retriever().aretrieve(CAT))
    assert ranking(found) == [("n-2", 0.707), ("n-3", 0)]
    existing.vector_store.delete_index()
    assert not index.vector_store.index_exists()


if __name__ == "__main__":
    for url in sys.argv[1:]:
        check(url)
