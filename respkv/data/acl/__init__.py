"""Access control lists (ACL): users, rules and permission checks, as in Redis 7.0."""

from respkv.data.acl import commands

__all__ = ["commands"]
