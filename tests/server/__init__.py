"""Tests of `respkv.server`."""
