"""Tests of `respkv.tools`."""
