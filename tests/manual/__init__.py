"""Generators and tests of the manual's pages."""
