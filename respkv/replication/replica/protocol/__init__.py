"""Messages between the replicas of a partition, and their encoding."""
