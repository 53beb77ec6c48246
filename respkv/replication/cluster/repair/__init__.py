"""Automatic repair: the plan, and how its state is reported."""
