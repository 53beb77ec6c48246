"""A brute-force model of search. It follows docs/search.md, and shares no code with the product."""
