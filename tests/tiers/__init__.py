"""The test tiers: which tests a run selects, what each tier needs, and the rules of CI."""
