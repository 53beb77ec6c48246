"""The query language and the options of FT.SEARCH."""
