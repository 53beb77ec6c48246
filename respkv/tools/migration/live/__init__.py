"""Follows a running server as its replica, and cuts over."""
