"""Documentation of the commands that Redis has in modules; the versions are those of the modules."""
