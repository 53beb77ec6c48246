"""Whole nodes on virtual time, disks and network. Internal: `respkv.testing` has the public names."""
