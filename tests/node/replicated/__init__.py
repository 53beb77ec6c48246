"""Tests of `respkv.member.replicated`."""
