"""The worker process of `offload`: runs one function of `json_values`, with minimal imports."""

import marshal
import sys
from typing import Final

from respkv.http import json_values

EXIT_BAD_INPUT: Final = 3  # exit status after a ValueError; the message is on standard output


def main() -> int:
    """Read a function name and arguments from stdin, and write the result to stdout."""
    name, arguments = marshal.load(sys.stdin.buffer)
    status = 0
    try:
        output = getattr(json_values, name)(*arguments)
    except ValueError as error:
        output, status = str(error).encode(), EXIT_BAD_INPUT
    sys.stdout.buffer.write(output)
    return status


if __name__ == "__main__":
    sys.exit(main())
