"""A brute-force model of search. It follows the manual, and shares no code with the product."""
