"""The reply to FT.INFO. Some clients read it by position, so the order of its parts is fixed."""

from functools import partial
from itertools import chain

from respkv.search.index.documents import Documents
from respkv.search.index.results import format_number
from respkv.search.schema import Field, Schema
from respkv.wire.reply import DoubleText, PerProtocol, Reply


def describe(name: bytes, documents: Documents, size: int, fraction_indexed: float) -> Reply:
    failures = documents.failures
    key, reason = failures.example() if failures else (b"N/A", b"N/A")
    state = {
        "num_docs": len(documents.ids),
        "max_doc_id": documents.keys.ids.end - 1,
        "num_terms": sum(len(index.terms.ids) for index in documents.text_fields),
        "total_index_memory_sz_mb": _double(size / 2**20),
        "hash_indexing_failures": len(failures),
        "indexing": int(fraction_indexed < 1),
        "percent_indexed": _double(fraction_indexed),
        "Index Errors": {
            "indexing failures": len(failures),
            "last indexing error": reason,
            "last indexing error key": key,
        },
    }
    return PerProtocol(partial(_shape, name, documents.schema, state))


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
        **({} if schema.stopwords is None else {"stopwords_list": schema.stopwords}),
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
    if protocol == 2:
        return [*chain.from_iterable(parts.items()), *field.flags]
    return {**parts, "flags": field.flags}
