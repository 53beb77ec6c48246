"""Many concurrent TLS handshakes do not starve the event loop."""

import asyncio
import ssl
import time

import pytest

from respkv.server.network.tls.handshake_queue import TURN_SECONDS, HandshakeQueue
from respkv.server.network.tls.transport import TlsTransport
from tests.harness.certificates import Authority

STEPS = 40


async def test_other_tasks_run_between_handshakes() -> None:
    done: list[int] = []
    turns = 0

    def step(number: int) -> None:
        deadline = time.perf_counter() + TURN_SECONDS / 2
        while time.perf_counter() < deadline:
            pass
        done.append(number)

    handshakes = HandshakeQueue()
    for number in range(STEPS):
        handshakes.add(lambda number=number: step(number))
    while len(done) < STEPS:
        await asyncio.sleep(0)
        turns += 1
    assert done == list(range(STEPS))
    assert turns >= STEPS / 3


async def test_failed_handshake_does_not_delay_others() -> None:
    failures: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
    done = asyncio.Event()
    handshakes = HandshakeQueue()
    handshakes.add(lambda: [][0])
    handshakes.add(done.set)
    async with asyncio.timeout(60):
        await done.wait()
    assert len(failures) == 1


@pytest.mark.system
async def test_the_wait_behind_a_crowd_does_not_count_towards_the_timeout(tmp_path) -> None:
    class Greeter(asyncio.Protocol):
        def connection_made(self, transport) -> None:
            transport.write(b"hello")
            transport.close()

    def work(until: float) -> None:
        while time.perf_counter() < until:
            pass

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*Authority(tmp_path).issue("node"))
    handshakes, failures, began = HandshakeQueue(), [], time.perf_counter()
    server = await asyncio.get_running_loop().create_server(
        lambda: TlsTransport(
            Greeter(), context, lambda *why: failures.append(why), True, 1, handshakes
        ),
        "127.0.0.1",
    )
    for step in range(250):
        handshakes.add(lambda step=step: work(began + step / 100))
    async with server:
        address = server.sockets[0].getsockname()
        silent, silent_writer = await asyncio.open_connection(*address)
        reader, writer = await asyncio.open_connection(
            *address, ssl=ssl._create_unverified_context()
        )
        assert (await reader.read(), await silent.read()) == (b"hello", b"")
        for each in writer, silent_writer:
            each.close()
    assert [type(error) for _, error in failures] == [TimeoutError]
