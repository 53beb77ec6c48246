"""Directed scenarios of gray failures: `python -m tests.simulation.gray`.

Random faults overlap, so the main simulation cannot bound how soon the cluster must respond to one.
Here each seed injects one kind of fault into a healthy cluster, and checks the documented response.
The key-value workload, the invariants and the final checks are those of the main simulation.
"""
