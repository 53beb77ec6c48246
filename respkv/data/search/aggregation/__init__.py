"""The pipeline of FT.AGGREGATE, which works on rows and knows no index."""
