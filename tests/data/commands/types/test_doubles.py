"""Doubles have the digits of Valkey and Redis."""

from math import ldexp
from random import Random

import pytest

from respkv.base.number_text import grisu_text, number_text
from tests.data.commands.comparison import check, replies_test

CASES = {
    "every reply with a score": """
        ZADD z 19.99 a 1798912800.1 b -0.3 c 1e23 d 1798912800.1234567 e 0.00001 f 1e17 g
        ZSCORE z a
        ZMSCORE z a b c d e f g
        ZINCRBY z 0.1 a
        ZADD z INCR 0.2 a
        ZRANGE z 0 -1 WITHSCORES
        ZRANK z b WITHSCORE
        ZUNION 1 z WEIGHTS 0.1 WITHSCORES
        ZSCAN z 0
        ZPOPMIN z
        ZMPOP 1 z MIN COUNT 2
        BZPOPMAX z 0
        """,
    "the scan of a skip list keeps 17 digits": f"""
        ZADD z 0.1 a 1e17 {"b" * 65}
        ZSCAN z 0
        """,
    "a script releases its lease": """
        ZADD leases 1798912800.1 job
        EVAL "return redis.call('ZSCORE', 'leases', 'job') == '1798912800.1'" 0
        EVAL "return redis.call('ZRANGE', 'leases', 0, -1, 'WITHSCORES')" 0
        EVAL "return {double=19.99}" 0
        """,
}
test_replies = replies_test(CASES)


def fractions(count):
    random = Random(1)
    for _ in range(count):
        digits = random.randrange(1, 10 ** random.randint(1, 17))
        for number in (
            float(f"{digits}e{random.randint(-25, -1)}"),
            ldexp(random.random(), random.randint(-1074, 52)),
            ldexp(random.choice((1, 3, 1 + 2**-52, 2 - 2**-52)), random.randint(-80, 50)),
            ldexp(random.getrandbits(random.randint(1, 53)), random.randint(-8, -1)),
        ):
            if not number.is_integer():
                yield number


def test_the_fast_path_has_the_digits_of_grisu2():
    assert [each for each in fractions(4_000) if number_text(each) != grisu_text(each)] == []


@pytest.mark.parametrize("resp", [2, 3])
def test_random_scores(reference, handlers, resp):
    scores = [b"%r" % number for number in fractions(10_000)]
    add = [b"ZADD", b"z", *[word for score in scores for word in (score, score)]]
    check([add, b"ZRANGE z 0 -1 WITHSCORES".split()], resp, reference, handlers)
