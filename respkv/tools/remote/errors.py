"""The errors that end a tool. Each message names the cause and the next step."""

from typing import Final

# For every message that recommends a flush. A node without replicas flushes nothing.
FLUSHALL_ADVICE: Final = "FLUSHALL (in a cluster, at a master: it empties the whole cluster)"


class ToolError(Exception):
    """A tool cannot continue."""
