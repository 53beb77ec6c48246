"""The texts that the programs store, and an embedding that needs no model."""

TOPICS = ("cat", "dog", "fish")
NOTES = {
    "n-1": ("Cats sleep all day", {"sender": "mira@example.com", "year": 2020}),
    "n-2": ("The dog chases the cat", {"sender": "Jon Doe", "year": 2022}),
    "n-3": ("Fish never sleep in the fish tank", {"sender": "Jon Doe", "year": 2024}),
}


def embed(text: str) -> list[float]:
    """Count each topic. The cosine distances of the notes from "cat" are 0, 0.293 and 1."""
    return [float(text.lower().count(topic)) for topic in TOPICS]
