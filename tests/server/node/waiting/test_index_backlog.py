"""A lagging search index delays whole pipelines."""

import pytest

from tests.server.node.waiting.scenarios import lagging_index
from tests.server.node.waiting.stage import staged


@pytest.mark.usefixtures("small_limits")
@pytest.mark.parametrize("placement", ["standalone", "leader", "follower"])
def test_only_one_client_redeems_an_indexed_voucher(placement):
    with staged(placement) as stage:
        stage.run("HSET {t}doc:voucher text coffee")
        clients = [stage.node.raw_client() for _ in range(2)]
        lagging_index(stage, None)
        for client in clients:
            client.send_all("HGET {t}doc:voucher text", "DEL {t}doc:voucher")
            stage.until_waiting(client, "index-backlog")
        assert [client.replies(2) for client in clients] == [[b"coffee", 1], [None, 0]]
