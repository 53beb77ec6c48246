"""Tests of the reasons for which commands wait, and of drains."""
