"""mem0's vector store for Valkey."""

import sys

from mem0.vector_stores.valkey import ValkeyDB

from tests.applications.search.notes import NOTES, embed

if __name__ == "__main__":
    for url in sys.argv[1:]:
        store = ValkeyDB(url, "memories", 3)
        payloads = [
            {"data": text, "hash": name, "user_id": metadata["sender"]}
            for name, (text, metadata) in NOTES.items()
        ]
        store.insert([embed(each["data"]) for each in payloads], payloads, list(NOTES))
        assert [each.id for each in store.search("", embed("cat"))] == ["n-1", "n-2", "n-3"]
        by_jon = {"user_id": "Jon Doe"}
        assert [each.id for each in store.search("", embed("fish"), 1, by_jon)] == ["n-3"]
        store.delete("n-3")
        reopened = ValkeyDB(url, "memories", 3)
        assert [each.id for each in reopened.list(by_jon)[0]] == ["n-2"]
        assert reopened.get("n-1").payload["data"] == NOTES["n-1"][0]
        reopened.delete_col()
        assert reopened.list_cols() == []
