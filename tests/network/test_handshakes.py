"""Many handshakes at once leave room for others."""

import asyncio
import time

from respkv.network.tls.handshake_queue import TURN_SECONDS, Handshakes

STEPS = 40


async def test_others_have_their_turn_between_handshakes() -> None:
    done: list[int] = []
    turns = 0

    def step(number: int) -> None:
        ends = time.perf_counter() + TURN_SECONDS / 2
        while time.perf_counter() < ends:
            pass
        done.append(number)

    handshakes = Handshakes()
    for number in range(STEPS):
        handshakes.add(lambda number=number: step(number))
    while len(done) < STEPS:
        await asyncio.sleep(0)
        turns += 1
    assert done == list(range(STEPS))
    assert turns >= STEPS / 3


async def test_one_that_fails_holds_up_no_other() -> None:
    failures: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, said: failures.append(said))
    done = asyncio.Event()
    handshakes = Handshakes()
    handshakes.add(lambda: [][0])
    handshakes.add(done.set)
    async with asyncio.timeout(60):
        await done.wait()
    assert len(failures) == 1
