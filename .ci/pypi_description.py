"""Rewrites a README in place for PyPI, where relative links lead nowhere.

On GitHub Actions they point to the files of the commit that is built. Elsewhere the address of the
repository is unknown, so only the text of a link remains, and images are left out.
"""

import os
import re
import sys
from pathlib import Path

RELATIVE_LINK = re.compile(r"(!?)\[([^\]]*)\]\((?![a-z]+:|#)([^)\s]+)\)")
VARIABLES = ("GITHUB_SERVER_URL", "GITHUB_REPOSITORY", "GITHUB_SHA")


def _for_pypi(link: re.Match[str]) -> str:
    image, text, path = link.groups()
    server, repository, commit = map(os.environ.get, VARIABLES)
    if not (server and repository and commit):
        return "" if image else text
    return f"{image}[{text}]({server}/{repository}/{'raw' if image else 'blob'}/{commit}/{path})"


readme = Path(sys.argv[1])
readme.write_text(RELATIVE_LINK.sub(_for_pypi, readme.read_text("utf-8")), "utf-8")
