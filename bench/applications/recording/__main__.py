"""`python -m bench.applications.recording [PROGRAM...]`: records programs again.

`python -m bench` makes the recordings that it lacks by itself. This command also lists the commands
in each recording.
"""

import argparse
from collections import Counter

from bench.applications.recording.recorder import PROGRAMS, recording_of


def main() -> None:
    """Record the programs, and print what the recordings contain."""
    parser = argparse.ArgumentParser(prog="python -m bench.applications.recording")
    parser.add_argument("programs", nargs="*", help=f"default: {' '.join(PROGRAMS)}")
    for name in parser.parse_args().programs or PROGRAMS:
        if name not in PROGRAMS:
            parser.error(f"unknown: {name!r}; choose from {', '.join(PROGRAMS)}")
        try:
            recording = recording_of(name, refresh=True)
        except RuntimeError as error:
            raise SystemExit(str(error)) from error
        counts = Counter(argv[0].decode().upper() for unit in recording.units for argv in unit)
        print(recording.summary())
        print("  " + ", ".join(f"{count} {command}" for command, count in counts.most_common()))


if __name__ == "__main__":
    main()
