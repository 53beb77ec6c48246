"""ASGI middleware: authentication, request limits and the fast path for keys."""
