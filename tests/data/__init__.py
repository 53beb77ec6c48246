"""Tests of `respkv.data`."""
