"""The instruments of an operator on call."""
