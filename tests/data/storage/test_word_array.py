"""The deltas of a sparse array of several blocks lead to what it held when each was frozen."""

from random import Random

import pytest

from respkv.data.storage.index_files import apply_chunk, delta_chunks
from respkv.data.storage.word_array import PAGE_WORDS, WordArray

PAGES = 200


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_deltas_follow_changes_and_truncations(seed):
    rng, words, model, chunks = Random(seed), WordArray(), {}, []
    indexes = rng.sample(range(PAGES * PAGE_WORDS), 300)

    def change():
        for index in rng.sample(indexes, rng.choice([1, 3, 50])):
            for _ in range(300 if rng.random() < 0.02 else 1):  # more than a page's journal takes
                model[index] = rng.getrandbits(32)
                words.set(index, model[index])
        if rng.random() < 0.2:
            kept = rng.randrange(PAGES)
            words.keep_pages(kept)
            model.update({index: 0 for index in model if index >= kept * PAGE_WORDS})

    for number in range(30):
        change()
        is_image = number % 10 == 0
        chunks = [] if is_image else chunks
        frozen, delta = dict(model), words.freeze(is_image)
        change()
        for chunk in delta_chunks(words, delta):
            chunks.append(chunk)
            change()
        loaded = WordArray()
        for chunk in chunks:
            apply_chunk(chunk, {0: loaded})
        assert list(map(loaded.get, indexes)) == [frozen.get(index, 0) for index in indexes]
        assert list(map(words.get, indexes)) == [model.get(index, 0) for index in indexes]
        if rng.random() < 0.3:
            loaded.mark_saved()
            words, model = loaded, frozen


def test_copies_do_not_see_each_others_changes() -> None:
    random, arrays = Random(0), [(WordArray(), {})]
    indexes = range(0, 200_000, 7_000)
    for word in range(1, 400):
        (words, model), index = random.choice(arrays), random.choice(indexes)
        if not word % 20:
            arrays.append((words.copy(), model.copy()))
        elif not word % 23:
            words.keep_pages(index // PAGE_WORDS)
            model.update({at: 0 for at in indexes if at >= index})
        else:
            words.set(index, word)
            model[index] = word
    for words, model in arrays:
        assert [words.get(at) for at in indexes] == [model.get(at, 0) for at in indexes]
