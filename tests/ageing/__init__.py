"""Shows that memory, files and descriptors follow the live data, and not the past."""
