"""Nothing runs behind a command that ends its connection."""

import pytest

from tests.server.node.waiting.stage import INCREMENT, staged

pytestmark = pytest.mark.parametrize("placement", ["standalone", "leader", "follower", "cluster"])


@pytest.mark.parametrize("earlier", [0, 1, 300])
def test_a_client_that_kills_itself_gets_only_that_reply(placement, earlier):
    with staged(placement) as stage:
        client = stage.node.raw_client()
        kill = f"CLIENT KILL ID {client.pipeline('CLIENT ID')[0]} SKIPME no"
        assert client.pipeline(*[INCREMENT] * earlier, kill, INCREMENT)[-2:] == [1, "closed"]
        stage.cluster.advance(0.5)
        assert stage.count() == earlier
