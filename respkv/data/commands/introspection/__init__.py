"""Replies of COMMAND and HELP, built from the command declarations."""
