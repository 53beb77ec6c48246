"""Admission control: which writes wait or are refused before they are logged."""
