"""respkv: a Redis Cluster you can pip install, that never loses a write it acknowledged.

The names in `__all__`, here and in `respkv.testing`, are stable across releases. Every other module
and name is internal, and may change in any release.

PYTEST_DONT_REWRITE: without this, pytest warns if respkv was imported before its plugin was loaded.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from respkv.base.compiled import has_compiled_modules, use_compiled_modules

__all__ = ["Cluster", "Error", "Node", "Server", "__version__", "connect", "connect_async"]
__version__ = "0.10.0"
# The version that clients see. Libraries look for 7.4 before they use field TTLs or a client-side
# cache; 8.x would promise Redis' modules.
REDIS_VERSION = "7.4.0"

use_compiled_modules()

if TYPE_CHECKING:
    from respkv.client.asynchronous import connect_async
    from respkv.client.synchronous import connect
    from respkv.embedded.cluster import Cluster, Node
    from respkv.embedded.group import Error
    from respkv.embedded.server import Server

    is_compiled: bool
else:
    _MODULE_OF = {
        "Cluster": "embedded.cluster",
        "Error": "embedded.group",
        "Node": "embedded.cluster",
        "Server": "embedded.server",
        "connect": "client.synchronous",
        "connect_async": "client.asynchronous",
    }

    def __getattr__(name: str) -> object:
        """Import public names lazily: every server and every pytest run imports this module."""
        if name == "is_compiled":
            return has_compiled_modules()
        if name == "testing":
            return import_module("respkv.testing")
        if name not in _MODULE_OF:
            raise AttributeError(f"module 'respkv' has no attribute {name!r}")
        return getattr(import_module(f"respkv.{_MODULE_OF[name]}"), name)
