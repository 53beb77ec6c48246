"""Importing this module declares the JSON commands."""

from respkv.modules.json import inspection, reads, updates, writes

__all__ = ["inspection", "reads", "updates", "writes"]
