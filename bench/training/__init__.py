"""The training load, which tells the build what to optimize."""
