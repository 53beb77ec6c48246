"""The OpenAPI document, Swagger UI and ReDoc, with links that work under any path prefix."""

from typing import Final

from fastapi import APIRouter, Request
from fastapi.openapi.docs import get_redoc_html, get_swagger_ui_html
from starlette.responses import JSONResponse, Response
from starlette.staticfiles import StaticFiles

from respkv.tools.http.prefix import prefix_of
from respkv.tools.http.problems import Problem

router: Final = APIRouter(include_in_schema=False)

_STATIC: Final = "static-offline-docs"
_FILES: Final = ("swagger-ui-bundle.js", "swagger-ui.css", "redoc.standalone.js", "favicon.png")
_DOCUMENT: Final = "openapi.json?relative"
_static_files: Final = StaticFiles(packages=[("fastapi_offline", "static")])


@router.get("/openapi.json")
async def document(request: Request) -> Response:
    """Serve the document. Browsers resolve a relative server URL, but many other tools do not."""
    base = prefix_of(request.scope) or ("." if "relative" in request.query_params else "")
    return JSONResponse(request.app.openapi() | ({"servers": [{"url": base}]} if base else {}))


@router.get("/docs")
async def swagger() -> Response:
    """Serve Swagger UI."""
    return get_swagger_ui_html(
        openapi_url=_DOCUMENT,
        title="respkv - Swagger UI",
        swagger_js_url=f"{_STATIC}/swagger-ui-bundle.js",
        swagger_css_url=f"{_STATIC}/swagger-ui.css",
        swagger_favicon_url=f"{_STATIC}/favicon.png",
    )


@router.get("/redoc")
async def redoc() -> Response:
    """Serve ReDoc."""
    return get_redoc_html(
        openapi_url=_DOCUMENT,
        title="respkv - ReDoc",
        redoc_js_url=f"{_STATIC}/redoc.standalone.js",
        redoc_favicon_url=f"{_STATIC}/favicon.png",
        with_google_fonts=False,
    )


@router.get(f"/{_STATIC}/{{name}}")
async def static_file(request: Request, name: str) -> Response:
    """Serve a file of these pages."""
    if name not in _FILES:
        raise Problem(404, "File not found. The API is described at /docs")
    return await _static_files.get_response(name, request.scope)
