"""Cluster coordination: bootstrap, the metadata group, rebalancing, upgrades and health."""
