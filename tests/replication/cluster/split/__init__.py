"""Tests of partitions that split."""
