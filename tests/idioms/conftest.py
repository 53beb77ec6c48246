import pytest

pytest.register_assert_rewrite("tests.idioms.catalog", "tests.idioms.traffic")
