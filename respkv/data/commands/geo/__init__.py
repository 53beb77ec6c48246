"""Geospatial commands, which store geohashes as the scores of a sorted set."""
