"""The storage engine: tables of byte strings in append-only files, with incremental checkpoints."""
