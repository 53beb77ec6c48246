"""Tests of blocking commands."""
