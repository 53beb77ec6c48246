"""Values as objects in memory, in front of their records in the storage engine."""
