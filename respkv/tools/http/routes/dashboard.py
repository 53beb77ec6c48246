"""Serves the dashboard's static files, compressed once and under a same-origin CSP."""

import gzip
import hashlib
from collections.abc import Iterator
from functools import cache
from importlib import resources
from importlib.resources.abc import Traversable
from typing import Final

from fastapi import APIRouter, Request
from starlette.responses import Response

from respkv.tools.http.problems import Problem

TYPES: Final = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
}
HEADERS: Final = {
    "Cache-Control": "no-cache",  # revalidate by ETag, so that an upgrade shows at once
    "Content-Security-Policy": "default-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'; object-src 'none'",
    "Referrer-Policy": "no-referrer",
    "Vary": "Accept-Encoding",
    "X-Content-Type-Options": "nosniff",
}

router: Final = APIRouter(include_in_schema=False)


class StaticFile:
    """A static file, with its gzip form and ETag."""

    def __init__(self, suffix: str, content: bytes) -> None:
        self.type = TYPES[suffix]
        self.plain = content
        self.compressed = gzip.compress(content, mtime=0)
        self.etag = f'"{hashlib.blake2b(content, digest_size=12).hexdigest()}"'


@cache
def static_files() -> dict[str, StaticFile]:
    """Return every file of the dashboard by its relative path."""
    return dict(_files_in(resources.files("respkv.tools.http") / "dashboard", ""))


def _files_in(folder: Traversable, prefix: str) -> Iterator[tuple[str, StaticFile]]:
    for file in folder.iterdir():
        suffix = "." + file.name.rpartition(".")[2]
        if file.is_dir():
            yield from _files_in(file, f"{prefix}{file.name}/")
        elif suffix in TYPES:
            yield prefix + file.name, StaticFile(suffix, file.read_bytes())


@router.get("/")
async def dashboard(request: Request) -> Response:
    """Serve the dashboard's HTML page."""
    return _answer(request, "index.html")


@router.get("/dashboard/{name:path}")
async def dashboard_file(request: Request, name: str) -> Response:
    """Serve a script, style sheet or icon of the dashboard."""
    return _answer(request, name)


def _answer(request: Request, name: str) -> Response:
    file = static_files().get(name)
    if file is None:
        raise Problem(404, "File not found. The dashboard is at /")
    headers = HEADERS | {"ETag": file.etag}
    if file.etag in request.headers.get("if-none-match", ""):
        return Response(status_code=304, headers=headers)
    if "gzip" in request.headers.get("accept-encoding", ""):
        return Response(
            file.compressed, headers=headers | {"Content-Encoding": "gzip"}, media_type=file.type
        )
    return Response(file.plain, headers=headers, media_type=file.type)
