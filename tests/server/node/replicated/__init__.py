"""Tests of `respkv.server.member.replicated`."""
