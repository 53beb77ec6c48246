"""The simulated cluster: nodes, connections, faults and invariants."""
