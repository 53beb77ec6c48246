"""Tests of fsync and snapshot processes."""
