"""One declaration for each data type, which snapshots, RDB, digests and the tools all use."""
