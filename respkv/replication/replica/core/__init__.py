"""The components of `Replica`: proposals, reads, writes, forwarding, blocking and log time."""
