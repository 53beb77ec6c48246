"""Tests of `respkv.server.node.admission`."""
