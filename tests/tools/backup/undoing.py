"""Users of a deployment, and the undo of one of them."""

import json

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
