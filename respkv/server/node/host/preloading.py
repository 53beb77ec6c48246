"""Loads at a server's start what commands would otherwise import or read on first use.

Later an import can fail, as during a reinstallation or without a free descriptor, and the node would
have to stop. The tools share these modules and must start fast, so the imports stay lazy there.
`tests/server/node/host/test_preloading.py` fails if a command loads anything else.
"""

from importlib import import_module
from typing import Final

MODULES: Final = (
    "anycrc",
    "decimal",
    "difflib",
    "msgspec.json",
    "platform",
    "respkv.data.commands.docs.help",
    "respkv.data.modules.json.queries",
    "respkv.data.scripts.legacy.commands",
    "respkv.data.scripts.legacy.engine",
    "sortedcontainers",
    "xxhash",
)


class CannotPreload(Exception):
    """A library or a file of respkv cannot be loaded, so the server must not start."""


def preload() -> None:
    """Import the modules, create a Lua state, and check how msgspec prints JSON.

    Raises:
        CannotPreload: it names what has failed.
    """
    from respkv.data.modules.json.value import load_codec
    from respkv.data.scripts.engine import engine

    subject = ""
    try:
        for subject in MODULES:
            import_module(subject)
        from respkv.data.scripts.legacy import lua_state as legacy_lua_state

        subject = "the JSON codec"
        load_codec()
        subject = "the Lua sandbox"
        engine().prepare()
        legacy_lua_state.sandbox_chunks()
    except Exception as error:  # a damaged module may raise anything
        raise CannotPreload(
            f"cannot load {subject}, which commands need ({type(error).__name__}: {error}): "
            "reinstall respkv with its dependencies, or raise the limit that the error names"
        ) from error
