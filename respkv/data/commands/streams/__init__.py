"""Stream commands: entries, reads, consumer groups and pending entries."""
