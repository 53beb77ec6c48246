"""Tests of the wire formats: requests, replies and peer frames."""
