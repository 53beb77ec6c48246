"""Tests of the object stores that hold backups."""
