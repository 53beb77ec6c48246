"""Tests of redirects, slot maps and fan-out in cluster mode."""
