"""The Prometheus text exposition format."""


class Page:
    """Builds a page in the Prometheus text exposition format."""

    def __init__(self) -> None:
        self._series: dict[str, list[str]] = {}

    def add(self, kind: str, name: str, value: str | float, help_text: str, **labels: str) -> None:
        """Add one sample; `kind` is the Prometheus metric type."""
        if name not in self._series:
            self._series[name] = [f"# HELP {name} {help_text}", f"# TYPE {name} {kind}"]
        self._series[name].append(_sample(name, value, labels))

    def add_totals(self, name: str, total: str | float, count: str | int, **labels: str) -> None:
        """Add the sum and the count to a summary whose quantiles have been added."""
        self._series[name].append(_sample(f"{name}_sum", total, labels))
        self._series[name].append(_sample(f"{name}_count", count, labels))

    def text(self) -> str:
        """Return the page."""
        return "".join([line + "\n" for lines in self._series.values() for line in lines])


def _sample(name: str, value: str | float, labels: dict[str, str]) -> str:
    shown = ",".join([f'{label}="{_escaped(text)}"' for label, text in labels.items()])
    return f"{name}{{{shown}}} {value}" if shown else f"{name} {value}"


def _escaped(text: str) -> str:
    return text.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n")
