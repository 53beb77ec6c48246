"""Tests of commands for keys of any type, and of COMMAND."""
