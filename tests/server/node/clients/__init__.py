"""Tests of CLIENT commands, tracking and streamed replies."""
