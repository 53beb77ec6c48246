"""Finds what has become worse since the last release; README.md describes the method."""
