"""Lasting gray failures under a random operator; `seeds.py` describes the run."""
