"""The features that a seed can combine, each with its clients and its checks."""
