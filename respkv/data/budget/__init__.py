"""The arithmetic of the memory limit. `DESIGN.md` lists every limit, and what gives way."""
