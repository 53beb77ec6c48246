"""What the unions, intersections and differences of sets and sorted sets share."""
