"""Redis OM's hash and JSON models, on the server at REDIS_OM_URL."""

import struct

from redis_om import (
    EmbeddedJsonModel,
    Field,
    HashModel,
    JsonModel,
    KNNExpression,
    Migrator,
    VectorFieldOptions,
)

from tests.applications.search.notes import NOTES, embed

VECTOR = VectorFieldOptions.flat(
    VectorFieldOptions.TYPE.FLOAT32, 3, VectorFieldOptions.DISTANCE_METRIC.COSINE
)


def keys(query):
    return [each.pk for each in query.all()]


def check_hashes():
    class Note(HashModel, index=True):
        text: str = Field(index=True, full_text_search=True)
        sender: str = Field(index=True)
        year: int = Field(index=True, sortable=True)

    for key, (text, metadata) in NOTES.items():
        Note(pk=key, text=text, **metadata).save()
    Migrator().run()
    assert keys(Note.find(Note.sender == "mira@example.com")) == ["n-1"]
    assert keys(Note.find(Note.text % "sleeping").sort_by("-year")) == ["n-3", "n-1"]
    assert keys(Note.find(~(Note.year > 2022) & Note.sender.startswith("Jon"))) == ["n-2"]
    Note.get("n-1").update(year=2030)
    assert Note.find(Note.year < 2030).delete() == 2
    assert Note.find().count() == 1


def check_documents():
    class Source(EmbeddedJsonModel, index=True):
        sender: str = Field(index=True)
        year: int = Field(index=True)

    class Page(JsonModel, index=True):
        source: Source
        words: list[str] = Field(index=True)
        vector: list[float] = Field(vector_options=VECTOR)
        distance: float | None = Field(None, index=False)

    Migrator().run()
    for key, (text, metadata) in NOTES.items():
        Page(pk=key, source=Source(**metadata), words=text.split(), vector=embed(text)).save()
    assert Page.get("n-2").source.year == 2022
    assert keys(Page.find(Page.source.sender == "Jon Doe", Page.words << ["sleep"])) == ["n-3"]
    nearest = KNNExpression(2, Page.vector, Page.distance, struct.pack("<3f", *embed("cat")))
    found = Page.find(knn=nearest).all()
    assert [(page.pk, round(page.distance, 3)) for page in found] == [("n-1", 0), ("n-2", 0.293)]
    Page.get("n-2").expire(0)
    assert keys(Page.find(Page.source.year > 2020)) == ["n-3"]


if __name__ == "__main__":
    check_hashes()
    check_documents()
