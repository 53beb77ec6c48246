"""What released versions stored and offered, which this version must keep."""
