"""Bugs in keeping search indexes current, and in replicating JSON."""

from functools import partial

from tests.planted_bugs.bug import PlantedBug

_simulated = partial(PlantedBug, simulation="tests.simulation --with search --seconds 40")
_in_cluster = partial(PlantedBug, simulation="tests cluster-search")
_modelled = partial(PlantedBug, test="tests/data/search/test_model.py")
_paused = partial(PlantedBug, test="tests/data/search/test_long_searches.py")

BUGS = [
    _simulated(
        "search: the backlog is not indexed first",
        "data/search/indexer.py",
        [
            (
                "while local.is_building or local.backlog_size():",
                "while local.is_building:",
            )
        ],
    ),
    _simulated(
        "search: an unfinished index answers",
        "data/search/indexer.py",
        [
            (
                "is_in_long_build():\n            return False",
                "is_in_long_build():\n            return True",
            )
        ],
    ),
    _simulated(
        "search: an aggregation does not wait for the index",
        "data/search/commands.py",
        [
            (
                "_complete(keyspace, argv), Sources(keyspace)\n    begin",
                "_find(keyspace, argv)[1], Sources(keyspace)\n    begin",
            )
        ],
    ),
    _simulated(
        "search: expired documents stay until the sweep",
        "data/search/indexer.py",
        [("set(key, database.next_expiry_ms(key, now_ms))", "set(key, -1)")],
    ),
    _simulated(
        "search: expired fields are indexed",
        "data/search/documents.py",
        [("value.get(field, now_ms)", "value.get(field)")],
    ),
    _simulated(
        "search: a swapped database keeps its index",
        "data/search/indexer.py",
        [(" and keyspace.databases[0] is self._database", "")],
    ),
    _simulated(
        "search: a key that changes its type stays indexed",
        "data/search/indexer.py",
        [
            (
                "if source is None:\n",
                "if source is None and self._database.contains(key):\n            return 0\n        if source is None:\n",
            )
        ],
    ),
    _simulated(
        "search: a new key is not marked as changed",
        "data/keyspace/keyspace.py",
        [
            (
                "            self.touched.add(key)\n        if self.watches_writes",
                "            pass\n        if self.watches_writes",
            )
        ],
    ),
    _simulated(
        "search: snapshots lack the definitions",
        "data/keyspace/snapshots/state.py",
        [('    _versioned(b"X", lambda keyspace: keyspace.indexes),\n', "")],
    ),
    PlantedBug(
        "search: the leader's clock expires no document",
        "data/search/indexer.py",
        [("            raise LogTimeBehind", "            pass")],
        test="tests/data/search/test_consistency.py::test_expired_keys_and_fields_are_not_found_before_the_sweep",
    ),
    _paused(
        "search: the index changes under a paused search",
        "data/search/indexer.py",
        [("if self.searches.advance():\n            return 0", "if False:\n            return 0")],
    ),
    _paused(
        "search: a paused search loads the present documents",
        "data/search/documents.py",
        [
            (
                "    return load.view\n",
                "    return None if load.view is None else _new_view(load.keyspace, schema, fields)\n",
            )
        ],
    ),
    PlantedBug(
        "search: a saved index keeps deleted documents",
        "data/search/index/index.py",
        [("in unconfirmed & self._documents.ids:", "in unconfirmed & BitMap():")],
        test="tests/data/search/test_saved.py::test_a_saved_index_of_other_documents_answers_like_a_new_one",
    ),
    PlantedBug(
        "search: a forwarded search has all permissions",
        "replication/replica/execution/forwarded_results.py",
        [("user and flags & AS_USER", "user and flags & SCRIPT")],
        test="tests/data/search/test_permissions.py::test_a_search_needs_all_prefixes",
    ),
    _simulated(
        "search: a JSON write with a query is not logged",
        "data/modules/json/decorators.py",
        [("return run_logged(keyspace, logged)", "return self._handler(keyspace, logged)")],
    ),
    _simulated(
        "search: a redefined index keeps its schema",
        "data/search/indexer.py",
        [("by_name.get(name) is not local.arguments", "by_name.get(name) is None")],
    ),
    _simulated(
        "search: a discarded keyspace keeps its index",
        "data/search/indexer.py",
        [
            (
                "return keyspace.unindexed is",
                "return keyspace is not self.keyspace or keyspace.unindexed is",
            )
        ],
    ),
    _simulated(
        "search: replicas run the searches of a transaction",
        "data/search/commands.py",
        [("READONLY | HOST_DEPENDENT | INDEXED", "READONLY | INDEXED")],
    ),
    PlantedBug(
        "search: a rejected document keeps files alive",
        "data/search/index/documents.py",
        [("else str(error)", "else error")],
        test="tests/data/search/test_engine.py::"
        "test_a_rejected_document_does_not_keep_the_objects_of_its_caller_alive",
    ),
    _modelled(
        "search: an overwritten tag keeps its postings",
        "data/search/index/fields/tag.py",
        [
            (
                "for term in paced(terms):\n            self.postings.remove",
                "for term in terms[:1]:\n            self.postings.remove",
            )
        ],
    ),
    _modelled(
        "search: removed text still counts in scores",
        "data/search/index/fields/text.py",
        [("self.total_length -= self.lengths.values.item(document)", "pass")],
    ),
    _modelled(
        "search: a rejected document keeps its old values",
        "data/search/index/documents.py",
        [
            (
                "self.remove(key)\n            self.failures.add",
                "self.failures.discard(key)\n            self.failures.add",
            )
        ],
    ),
    _in_cluster(
        "search: the child of a new split is not asked",
        "server/daemon/search/cluster/gather.py",
        [("if self._covers_all:", "if False:")],
    ),
    _in_cluster(
        "search: a partition without a leader is left out",
        "server/daemon/search/cluster/gather.py",
        [
            (
                "        if not self._retry(since_ms,",
                "        if partition and len(self._unfinished) == 1 and self._finished:\n"
                "            self._finish([self._finished[at] for at in sorted(self._finished)])\n"
                "        elif not self._retry(since_ms,",
            )
        ],
    ),
    _in_cluster(
        "search: a part keeps the hits of its former leader",
        "server/daemon/search/cluster/gather.py",
        [
            (
                "self._unfinished[partition], self._bytes[partition] = None, 0",
                "if (begun := self._unfinished[partition]) and begun.chunks:\n"
                "            begun.position = []\n"
                "            return self._take(partition, 0, Part())",
            )
        ],
    ),
    _in_cluster(
        "search: a split takes the changed keys from the indexes",
        "data/keyspace/keyspace.py",
        [("if unindexed is not None:", "if unindexed is not None and halves is None:")],
    ),
    PlantedBug(
        "search: a flush drops a partition's copy of the definitions",
        "data/keyspace/keyspace.py",
        [("if db == 0 and self.orders_indexes():", "if db == 0:")],
        test="tests/data/search/cluster/test_cluster.py::"
        "test_a_flush_that_reaches_a_partition_late_leaves_its_new_index",
    ),
    PlantedBug(
        "json: a change has no event",
        "data/modules/json/decorators.py",
        [("if editor.has_changed:", "if False:")],
        test="tests/data/feed/test_mirror.py",
    ),
    PlantedBug(
        "json: a change of the same size keeps the old text",
        "data/modules/json/value.py",
        [('version.text = b""', 'version.text = b"" if growth else version.text')],
        test="tests/data/modules/json/test_commands.py::test_replies_and_effects",
    ),
]
