"""One series of leader kills on real processes, under workloads that check their own results."""
