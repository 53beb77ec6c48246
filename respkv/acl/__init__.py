"""Who may do what: users, as Redis 7.0 has them."""

from respkv.acl import commands

__all__ = ["commands"]
