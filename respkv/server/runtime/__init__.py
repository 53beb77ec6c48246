"""The event loop and the disk: turns, fsync and snapshot scheduling."""
