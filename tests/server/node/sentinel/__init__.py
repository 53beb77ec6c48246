"""Tests of the Sentinel emulation."""
