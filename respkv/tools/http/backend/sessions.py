"""Browser sessions: random tokens that stand for a login, kept in memory only."""

import secrets
import time
from collections import Counter
from typing import Final

from respkv.tools.http.backend.connection import Login

SESSION_SECONDS: Final = 12 * 3600
SESSIONS_MAX: Final = 10_000  # beyond it, the user who has the most loses the oldest


class Sessions:
    """The open sessions. The nodes still check the login of each request."""

    def __init__(self) -> None:
        self._logins: dict[str, tuple[Login, float]] = {}  # with their end; oldest first
        self._ended: set[Login] = set()

    def begin(self, login: Login) -> str:
        """Return the token of a new session."""
        if len(self._logins) >= SESSIONS_MAX:
            users = {token: each.user for token, (each, _) in self._logins.items()}
            busiest = Counter(users.values()).most_common(1)[0][0]
            self.end(next(token for token, user in users.items() if user == busiest))
        token = secrets.token_urlsafe(32)
        self._logins[token] = (login, time.monotonic() + SESSION_SECONDS)
        return token

    def find(self, token: str) -> Login | None:
        """Return the login of a session that has not ended."""
        login, end = self._logins.get(token, (None, 0.0))
        return login if time.monotonic() < end else None

    def end(self, token: str) -> None:
        """End a session, if it exists."""
        if session := self._logins.pop(token, None):
            self._ended.add(session[0])

    def pop_ended(self) -> set[Login]:
        """Return the logins whose last session has ended or expired since the previous call."""
        while self._logins and self.find(oldest := next(iter(self._logins))) is None:
            self.end(oldest)
        ended, self._ended = self._ended, set()
        return ended and ended - {login for login, _ in self._logins.values()}

    def end_all(self, login: Login) -> None:
        """End the sessions of a login."""
        self._logins = {token: each for token, each in self._logins.items() if each[0] != login}
