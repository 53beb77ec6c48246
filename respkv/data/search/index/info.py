"""The reply to FT.INFO. Some clients read it by position, so the order of its parts is fixed."""

from functools import partial
from itertools import chain
from typing import Final

from respkv.data.search.aggregation.cursors import CURSORS_MAX
from respkv.data.search.index.documents import Documents
from respkv.data.search.index.results import format_number
from respkv.data.search.parts import Figures
from respkv.data.search.schema import SVS, Field, Schema
from respkv.data.wire.reply import DoubleText, PerProtocol, Reply

# Statistics of Redis' own data structures. They only keep the later parts in their places.
_FOREIGN: Final = (
    "num_records inverted_sz_mb vector_index_sz_mb total_inverted_index_blocks "
    "offset_vectors_sz_mb doc_table_size_mb sortable_values_size_mb key_table_size_mb "
    "records_per_doc_avg bytes_per_record_avg offsets_per_term_avg offset_bits_per_record_avg"
).split()


def figures_of(documents: Documents, size: int, fraction_indexed: float | None) -> Figures:
    return Figures(
        len(documents.ids),
        documents.keys.ids.end - 1,
        sum(len(index.terms.ids) for index in documents.text_fields),
        size,
        fraction_indexed,
        len(documents.failures),
        documents.failures.example() if documents.failures else None,
    )


def describe(name: bytes, schema: Schema, figures: Figures, cursors: int) -> Reply:
    fraction_indexed, stopwords = figures.fraction_indexed, schema.stopwords
    key, reason = figures.failure or (b"N/A", b"N/A")
    state = {
        "num_docs": figures.documents,
        "max_doc_id": figures.last_id,
        "num_terms": figures.terms,
        **dict.fromkeys(_FOREIGN, 0),
        "hash_indexing_failures": figures.failures,
        "indexing": int(fraction_indexed is not None and fraction_indexed < 1),
        "percent_indexed": _double(fraction_indexed or 0.0),
        "gc_stats": {"bytes_collected": 0},
        "cursor_stats": {
            "global_idle": cursors,
            "global_total": cursors,
            "index_capacity": CURSORS_MAX,
            "index_total": cursors,
        },
        **({} if stopwords is None else {"stopwords_list": stopwords}),
        "total_index_memory_sz_mb": _double(figures.size / 2**20),
        "Index Errors": {
            "indexing failures": figures.failures,
            "last indexing error": reason,
            "last indexing error key": key,
            **({"background indexing status": b"OOM failure"} if fraction_indexed is None else {}),
        },
    }
    return PerProtocol(partial(_shape, name, schema, state))


def _double(number: float) -> DoubleText:
    return DoubleText(format_number(number))


def _shape(name: bytes, schema: Schema, state: dict[str, Reply], protocol: int) -> Reply:
    return {
        "index_name": name,
        "index_options": schema.flags,
        "index_definition": {
            "key_type": "JSON" if schema.is_json else "HASH",
            "prefixes": list(schema.prefixes),
            **({} if schema.language == "english" else {"default_language": schema.language}),
            "default_score": _double(schema.score),
        },
        "attributes": [_attribute(field, protocol) for field in schema.fields.values()],
        **state,
    }


def _attribute(field: Field, protocol: int) -> Reply:
    parts: dict[str, Reply] = {
        "identifier": field.identifier,
        "attribute": field.name,
        "type": field.kind,
    }
    if field.kind == "TEXT":
        parts["WEIGHT"] = _double(field.weight)
    elif field.kind == "TAG":
        parts["SEPARATOR"] = field.separator
    elif field.kind == "VECTOR":
        parts["algorithm"] = field.algorithm
        parts["data_type"] = field.data_type
        parts["dim"] = field.dimensions
        parts["distance_metric"] = field.metric
        if field.algorithm == "HNSW":
            parts["M"] = field.tuning.get("M", 16)
            parts["ef_construction"] = field.tuning.get("EF_CONSTRUCTION", 200)
        elif field.algorithm == SVS:
            tuning = {"GRAPH_MAX_DEGREE": 32, "CONSTRUCTION_WINDOW_SIZE": 200} | field.tuning
            for option, value in tuning.items():
                parts["reduced_dim" if option == "REDUCE" else option.lower()] = value
    if protocol == 2:
        return [*chain.from_iterable(parts.items()), *field.flags]
    return {**parts, "flags": field.flags}
