"""Snapshots of a replica: building, installing, and comparing them between replicas."""
