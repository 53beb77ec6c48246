"""The worker process of `offload`: runs one function, with minimal imports."""

import gc
import marshal
import sys
from importlib import import_module
from typing import Final

EXIT_BAD_INPUT: Final = 3  # exit status after a ValueError, whose message is then the result


def main() -> int:
    """Read a function's name and arguments from stdin, and write the result to stdout."""
    gc.disable()  # parsed JSON has many objects and no cycles
    module, name, arguments = marshal.loads(sys.stdin.buffer.read())
    status = 0
    try:
        result = getattr(import_module(module), name)(*arguments)
    except ValueError as error:
        result, status = str(error), EXIT_BAD_INPUT
    sys.stdout.buffer.write(marshal.dumps(result))
    return status


if __name__ == "__main__":
    sys.exit(main())
