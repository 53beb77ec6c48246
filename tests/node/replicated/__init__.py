"""Tests of `respkv.node.replicated`."""
