"""The process that `aside` starts: it runs one function of `values`, and imports little else."""

import marshal
import sys
from typing import Final

from respkv.http import json_values

REFUSED: Final = 3  # its status when the function raised a ValueError, whose text it has written


def main() -> int:
    """Read a name and arguments, and write the result."""
    name, arguments = marshal.load(sys.stdin.buffer)
    status = 0
    try:
        made = getattr(json_values, name)(*arguments)
    except ValueError as error:
        made, status = str(error).encode(), REFUSED
    sys.stdout.buffer.write(made)
    return status


if __name__ == "__main__":
    sys.exit(main())
