"""CPU time per unit, in short interleaved bursts; README.md describes the method."""
