"""The RDB serialization of values in Redis and Valkey, for DUMP, RESTORE and RDB files.

Pure functions convert between bytes and neutral values; `type_table` converts those to respkv's
types and back. Every size in a payload is checked against the remaining bytes, so work and memory
are bounded by the payload's length (LZF expands 3 bytes to at most 264).
"""
