"""Entry point for `python -m respkv`, equivalent to the `respkv` command."""

import sys

from respkv.cli import main

sys.exit(main())
