"""Tests of elections, leases and leadership transfer."""
