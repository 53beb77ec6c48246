"""Tests of automatic repair."""
