"""Tests of each data type's commands."""
