"""The context provider of Microsoft's Agent Framework, which sends a hybrid FT.AGGREGATE."""

import asyncio
import sys

from agent_framework import AgentSession, Message, SessionContext
from agent_framework_redis import RedisContextProvider
from redisvl.utils.vectorize import CustomVectorizer

from tests.applications.search.notes import NOTES, embed


async def embed_one(text):
    return embed(text)


async def embed_many(texts):
    return list(map(embed, texts))


def run_with(*texts):
    messages = [Message(role="user", contents=[text]) for text in texts]
    context = SessionContext(session_id="s", input_messages=messages)
    return {"agent": None, "session": AgentSession(), "context": context, "state": {}}


async def recalled(url, user, *stored):
    vectorizer = CustomVectorizer(embed, aembed=embed_one, aembed_many=embed_many)
    provider = RedisContextProvider(
        redis_url=url, user_id=user, redis_vectorizer=vectorizer, vector_field_name="vector"
    )
    await provider.after_run(**run_with(*stored))
    run = run_with("fish tank")
    await provider.before_run(**run)
    return [line for each in run["context"].get_messages() for line in each.text.splitlines()[2:]]


if __name__ == "__main__":
    texts = [text for text, _ in NOTES.values()]
    for url in sys.argv[1:]:
        assert asyncio.run(recalled(url, "mira", *texts))[0] == texts[2]
        assert asyncio.run(recalled(url, "jon")) == []
