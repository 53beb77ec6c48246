"""Tests of bootstrap, scaling, replacement and upgrades."""
