"""Recovery from scripts in logs that release 0.1.0 wrote."""
