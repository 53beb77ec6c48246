"""Lua scripting: EVAL, EVALSHA, FUNCTION and FCALL."""

from respkv.data.scripts import commands, functions

__all__ = ["commands", "functions"]
