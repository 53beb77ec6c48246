"""An application that is monitored, and whose connections lose replies.

python -m tests.client.monitored LIBRARY MOMENT MODE=PORT ...

LIBRARY is set up at MOMENT: `first`, before respkv is imported, or `last`, after all clients have
connected. Its reports stay in memory.
"""

import asyncio
import inspect
import json
import os
import sys
from collections.abc import Callable
from contextlib import ExitStack
from queue import SimpleQueue
from typing import Any

from tests.client.lossy_proxy import LossyProxy

# Runs a function, and returns all that the library has reported about it.
Observe = Callable[[Callable[[], None]], str]
PRIVATE = "a-private-value"


def closures() -> Observe:
    """Wrap every method, without `functools.wraps`."""
    import redis.asyncio

    seen: list[object] = []

    def wrap(kind: type, name: str) -> None:
        original = getattr(kind, name)

        def traced(self: Any, *args: Any, **options: Any) -> Any:
            if name == "execute_command" and not hasattr(self, "execute"):
                seen.append(args[:2])
            elif name == "execute":
                strategy = getattr(self, "_execution_strategy", None)
                queue = getattr(strategy, "_command_queue", None) or getattr(
                    self, "command_stack", getattr(self, "_command_stack", [])
                )
                seen.extend((each.args if hasattr(each, "args") else each[0])[:2] for each in queue)
            return original(self, *args, **options)

        setattr(kind, name, traced)

    for module in ("client", "cluster", "connection"):
        for package in (redis, redis.asyncio):
            for kind in vars(getattr(package, module)).values():
                if isinstance(kind, type) and kind.__module__ == f"{package.__name__}.{module}":
                    for name, member in list(vars(kind).items()):
                        if inspect.isfunction(member) and not name.startswith("__"):
                            wrap(kind, name)

    def observe(run: Callable[[], None]) -> str:
        seen.clear()
        run()
        return repr(seen)

    return observe


def sentry() -> Observe:
    import sentry_sdk
    from sentry_sdk.integrations.redis import RedisIntegration

    spans: SimpleQueue[dict[str, Any]] = SimpleQueue()  # a thread of the library may send them

    class InMemory(sentry_sdk.Transport):
        def capture_envelope(self, envelope: Any) -> None:
            for item in envelope.items:
                if item.type == "span":
                    for span in item.payload.json["items"]:
                        spans.put(span)

    sentry_sdk.init(
        transport=InMemory(),
        traces_sample_rate=1.0,
        release="test",
        data_collection={"database_query_data": False},  # by default, it reports all arguments
        integrations=[RedisIntegration()],
        auto_enabling_integrations=False,  # those would import every installed framework
    )

    def observe(run: Callable[[], None]) -> str:
        with sentry_sdk.start_span(name="test"):
            run()
        sentry_sdk.flush()
        children = []
        while (span := spans.get(timeout=60))["name"] != "test":
            children.append(span)
        return json.dumps(children)

    return observe


def opentelemetry() -> Observe:
    from opentelemetry.instrumentation.redis import RedisInstrumentor
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    RedisInstrumentor().instrument(tracer_provider=provider)

    def observe(run: Callable[[], None]) -> str:
        exporter.clear()
        run()
        return repr([dict(span.attributes) for span in exporter.get_finished_spans()])

    return observe


def datadog() -> Observe:
    os.environ |= {
        "AWS_LAMBDA_FUNCTION_NAME": "test",  # ddtrace then has a log writer, and no agent's client
        "DD_INSTRUMENTATION_TELEMETRY_ENABLED": "false",
        "DD_REMOTE_CONFIGURATION_ENABLED": "false",
        "DD_CRASHTRACKING_ENABLED": "false",
    }
    import ddtrace
    from ddtrace.trace import TraceFilter, tracer

    assert type(tracer._span_aggregator.writer).__name__ == "LogWriter"
    resources: list[str] = []

    class InMemory(TraceFilter):
        def process_trace(self, trace: list[Any]) -> None:
            resources.extend(span.resource for span in trace)

    tracer.configure(trace_processors=[InMemory()])
    ddtrace.patch(redis=True)

    def observe(run: Callable[[], None]) -> str:
        resources.clear()
        run()
        return repr(resources)

    return observe


LIBRARIES = {each.__name__: each for each in (closures, sentry, opentelemetry, datadog)}


def check(client: Any, wait: Callable[[Any], Any], proxy: LossyProxy, observe: Observe) -> None:
    """Lose the reply to each kind of write. It must count once, and be reported."""
    is_cluster = hasattr(client, "nodes_manager")
    # ddtrace looks for a cluster pipeline's commands where redis-py had them before 6.1.
    sees_pipelines = not (is_cluster and "ddtrace" in sys.modules)

    # Sentry reports a pipeline without its commands.
    of_pipeline = "redis.pipeline.execute" if "sentry_sdk" in sys.modules else "HINCRBY"

    def command() -> None:
        assert wait(client.hincrby("h", "n")) == 1

    def pipeline(count: int, is_transaction: bool = False) -> None:
        queued = client.pipeline(transaction=is_transaction).hset("h", "v", PRIVATE)
        for _ in range(count):
            queued.hincrby("h", "n")
        assert wait(queued.execute()) == [1, *range(1, count + 1)]

    calls = [command, lambda: pipeline(2), lambda: pipeline(20), lambda: pipeline(2, True)]
    for call in calls:
        wait(client.delete("h"))
        proxy.lose(b"EXEC" if call is calls[-1] else b"HINCRBY")
        report = observe(call)
        assert not proxy.marker
        if call is command:
            assert "HINCRBY" in report, report
        elif sees_pipelines:
            assert of_pipeline in report, report
        assert "RESPKV." not in report, report
        assert PRIVATE not in report, report


def refuse_other_addresses(ports: set[int]) -> None:
    def audit(event: str, arguments: tuple[Any, ...]) -> None:
        if event in ("socket.connect", "socket.sendto"):
            address = arguments[1]
            if address[0] != "127.0.0.1" or address[1] not in ports:
                print(f"the program has tried to reach {address}", file=sys.stderr, flush=True)
                os._exit(1)  # a library would swallow an exception

    sys.addaudithook(audit)


def main(library: str, moment: str, *servers: str) -> None:
    ports = {mode: int(port) for mode, port in (each.split("=") for each in servers)}
    allowed = set(ports.values())
    refuse_other_addresses(allowed)
    observe = LIBRARIES[library]() if moment == "first" else None
    import respkv

    with asyncio.Runner() as runner, ExitStack() as clients:
        loop = runner.get_loop()

        def wait(result: Any) -> Any:
            # Each call runs in the current context, where the library keeps its span.
            return loop.run_until_complete(result) if inspect.isawaitable(result) else result

        def close(client: Any) -> None:
            wait(getattr(client, "aclose", client.close)())

        connected = []
        for mode, port in ports.items():
            relay = clients.enter_context(LossyProxy())
            relay.target = port
            allowed.add(relay.port)
            address = "127.0.0.1", relay.port
            settings = {"address_remap": lambda _, at=address: at} if mode == "cluster" else {}
            for connect in (respkv.connect, respkv.connect_async):
                client = wait(connect(f"redis://127.0.0.1:{relay.port}", **settings))
                clients.callback(close, client)
                connected.append((client, relay))
        observe = observe or LIBRARIES[library]()
        for client, relay in connected:
            check(client, wait, relay, observe)


if __name__ == "__main__":
    main(*sys.argv[1:])
