"""Tests of commands on very large values."""
