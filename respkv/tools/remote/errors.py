"""The errors that end a tool. Each message names the cause and the next step."""


class ToolError(Exception):
    """A tool cannot continue."""
