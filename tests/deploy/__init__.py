"""Tests of the deployments in docs/deploy."""
