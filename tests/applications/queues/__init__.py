"""Runs the files of docs/queues.md."""
