"""Whether writes fit beside those that a replica has in flight; see `budget/DESIGN.md`."""
