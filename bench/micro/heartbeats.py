"""A lower bound for the CPU usage of an idle node: `python -m bench.micro.heartbeats`.

Three event loops do nothing but send each other a few bytes ten times a second.
"""

import asyncio
import socket
import time
from itertools import permutations
from multiprocessing import get_context

import uvloop

NODES = 3
TICKS = 100
TICK_SECONDS = 0.1

Links = dict[tuple[int, int], tuple[socket.socket, socket.socket]]  # by sender and recipient


def _link() -> tuple[socket.socket, socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        sending = socket.create_connection(listener.getsockname())
        sending.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return sending, listener.accept()[0]


async def _beat(own: int, links: Links) -> None:
    others = [node for node in range(NODES) if node != own]
    for other in others:
        await asyncio.get_running_loop().create_connection(
            asyncio.Protocol, sock=links[other, own][1]
        )
    await asyncio.sleep(TICK_SECONDS * own / NODES)  # stagger the ticks, as on real nodes
    began = time.process_time()
    for _ in range(TICKS):
        await asyncio.sleep(TICK_SECONDS)
        for other in others:
            links[own, other][0].send(bytes(60))
    print(f"{100 * (time.process_time() - began) / (TICKS * TICK_SECONDS):.2f} % of a core")


def main() -> None:
    """Print the CPU usage of each loop."""
    links = {pair: _link() for pair in permutations(range(NODES), 2)}
    for own in range(NODES):
        get_context("fork").Process(target=lambda at=own: uvloop.run(_beat(at, links))).start()


if __name__ == "__main__":
    main()
