"""`client.json()` and `client.ft()`, whose own `pipeline()` bypasses that of the client."""

from functools import cache
from typing import Any

from respkv.client.request import adopt


def with_retried_pipelines(namespace: Any, pipeline_class: type) -> Any:
    """Return a namespace whose pipelines are also instances of `pipeline_class`."""
    namespace.__class__ = _namespace_class((type(namespace), pipeline_class))
    return namespace


@cache
def _namespace_class(classes: tuple[Any, type]) -> type:
    original, pipeline_class = classes

    def pipeline(self: Any, *args: Any, **options: Any) -> Any:
        made = original.pipeline(self, *args, **options)
        if not isinstance(made, pipeline_class.__bases__[-1]):
            return made  # redis-py has no pipeline of this namespace for this kind of client
        return adopt(made, _mixed((pipeline_class, type(made))), self.client.retries)

    return type(original.__name__, (original,), {"pipeline": pipeline})


@cache
def _mixed(bases: tuple[type, ...]) -> type:
    return type(bases[0].__name__, bases, {})
