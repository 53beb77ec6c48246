"""Importing this module declares the JSON commands."""

from respkv.data.modules.json import inspection, reads, updates, writes

__all__ = ["inspection", "reads", "updates", "writes"]
