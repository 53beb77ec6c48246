"""Records the traffic of real programs, and turns it into units that can be repeated."""
