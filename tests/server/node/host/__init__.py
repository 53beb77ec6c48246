"""Tests of the server process: startup, logging and open files."""
