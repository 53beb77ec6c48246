"""`respkv version`, also available as `respkv --version` and `respkv server --version`."""

from respkv import __version__, is_compiled


def print_version() -> None:
    """Print the release, and whether this is the compiled build."""
    print(f"respkv {__version__} ({'compiled' if is_compiled else 'interpreted'})")


def version(arguments: list[str]) -> int:
    """Run `respkv version`, which ignores its arguments."""
    print_version()
    return 0
