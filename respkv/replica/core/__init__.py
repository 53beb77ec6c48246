"""The parts of `Replica`: proposals, forwarding, reads, blocking commands and log time."""
