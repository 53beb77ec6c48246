"""`respkv.connect`: redis-py clients that retry every write safely, with RESPKV.ONCE.

redis-py still routes commands and parses replies by their own names. A client only replaces each
name by a `Name`, an equal string that survives redirects and retries, and the connection adds the
wrapper when it serializes the command. The two share the current `Request` in a context variable.
"""
