"""Sans-io Raft core: `step`, `tick` and `propose` are its inputs, `ready` is its output."""
