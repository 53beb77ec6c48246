"""Tests of `respkv.base`."""
