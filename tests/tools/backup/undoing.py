"""Users of a deployment, and the undo of one of them."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import run


def logged_in(deployment, name):
    """Create a user with all permissions, and return the deployment as that user sees it."""
    deployment.call("ACL", "SETUSER", name, "on", ">secret", "~*", "&*", "+@all")
    as_user = Deployment(*deployment.servers)
    as_user.login = name, "secret"
    return as_user


def undo(deployment, url, since, *options):
    """Undo the user `bad`, check the exit status, and return the JSON result."""
    words = "--undo-user", "bad", "--since", since, "--port", deployment.port, "--json"
    done = run("restore", url, *words, *options)
    assert done.status in (0, 3), done.err
    result = json.loads(done.out)
    assert (done.status == 0) == result["complete"]
    assert not (result["complete"] and result["conflicts"])
    return result


def replay(deployment, url, since, *options, match="*"):
    """Like `undo`, with the increments of the matching keys replayed."""
    return undo(deployment, url, since, "--replay", "--match", match, *options)


def conflicts_of(result):
    """Return each conflict's reason, up to its time."""
    return {each["key"]: each["reason"].partition(" at 2")[0] for each in result["conflicts"]}


@contextmanager
def repeating(*writes, seconds=0.0):
    """Call each function again and again on its own thread, with a wait in between."""
    stop = threading.Event()

    def repeat(write):
        while not stop.wait(seconds):
            write()

    with ThreadPoolExecutor(len(writes)) as pool:
        running = [pool.submit(repeat, write) for write in writes]
        try:
            yield
        finally:
            stop.set()
        for each in running:
            each.result()
