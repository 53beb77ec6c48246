"""Tests of Lua scripts and functions."""
