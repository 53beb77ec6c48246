"""Crawls a made-up site with Crawlee's request queue in Bloom mode, and kills a process halfway.

python -m tests.applications.search.use_crawlee URL PID
"""

import asyncio
import os
import signal
import sys

from crawlee import Request
from crawlee.storage_clients import RedisStorageClient

PAGES = 40


def request_for(page):
    return Request.from_url(f"https://example.com/{page}")


async def crawl(url, pid):
    storage = RedisStorageClient(connection_string=url, queue_dedup_strategy="bloom")
    queue, visited = await storage.create_rq_client(name="site"), []
    await queue.add_batch_of_requests([request_for(0)])
    while request := await queue.fetch_next_request():
        visited.append(page := int(request.url.rpartition("/")[2]))
        if len(visited) == PAGES // 2:
            os.kill(pid, signal.SIGKILL)
        links = {0, page // 2, (page + 1) % PAGES, page * 7 % PAGES}  # most are known already
        await queue.add_batch_of_requests(list(map(request_for, links)))
        await queue.mark_request_as_handled(request)
    assert sorted(visited) == list(range(PAGES))
    assert await queue.redis.bf().card("request_queues:site:handled_bloom_filter") == PAGES


if __name__ == "__main__":
    asyncio.run(crawl(sys.argv[1], int(sys.argv[2])))
