"""One long run of job queues on three distant nodes."""
