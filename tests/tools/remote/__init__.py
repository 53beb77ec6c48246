"""Tests of the client that the tools share."""
