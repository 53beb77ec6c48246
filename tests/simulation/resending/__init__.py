"""Clients that time out, close and resend, as the common client libraries do."""
