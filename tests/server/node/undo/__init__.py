"""Tests of scripts that reach a limit, and of the calls beside them."""
