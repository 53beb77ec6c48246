"""Tests of `respkv.node.admission`."""
