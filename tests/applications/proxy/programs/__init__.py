"""The drivers for Python, Node.js and Ruby; tests/applications/clients/programs.py has the protocol.

For a job queue, `push` adds a job, and its worker prints "ran VALUE". A job itself sends no command,
so it never fails, and has no reason to run again.
"""
