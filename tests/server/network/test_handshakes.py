"""Many concurrent TLS handshakes do not starve the event loop."""

import asyncio
import time

from respkv.server.network.tls.handshake_queue import TURN_SECONDS, HandshakeQueue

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
