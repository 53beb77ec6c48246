"""A cluster answers as a standalone server does."""

import pytest

from tests.data.search.cluster.comparison import compare


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, 7))
def test_random_documents_and_queries_get_the_same_replies(seed):
    assert compare(seed) > 75
