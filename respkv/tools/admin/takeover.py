"""Lets the nodes in reach take over after the loss of a site, through RESPKV.TAKEOVER."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from respkv.base.errors import NOTHING_CHANGED
from respkv.tools.admin.formatting import plural
from respkv.tools.admin.waiting import (
    REQUEST_TIMEOUT_SECONDS,
    OperationTimeout,
    sleep_before_retry,
    wait,
)
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.refusals import is_brief, is_outcome_unknown
from respkv.tools.remote.target import Target


def plan_takeover(target: Target, deadline: float) -> dict[str, Any]:
    """Return the plan, and change nothing.

    Raises:
        ErrorReply, Unreachable: no takeover is possible, or `target` does not respond.
        OperationTimeout: the nodes have not agreed on a plan by `deadline`.
    """
    while True:
        try:
            return target.with_timeout(REQUEST_TIMEOUT_SECONDS).call_json("RESPKV.TAKEOVER")
        except ErrorReply as error:
            if not is_brief(error):
                raise
            sleep_before_retry(deadline, str(error).removeprefix("TRYAGAIN "))


def take_over(
    target: Target, plan: dict[str, Any], deadline: float, show: Callable[[str], None]
) -> dict[str, Any]:
    """Carry out a plan, and return the membership once every group has committed its new voters.

    Raises:
        ErrorReply: nothing was changed.
        OperationTimeout: the message says whether the takeover has taken effect, or still may.
    """
    target = target.with_timeout(REQUEST_TIMEOUT_SECONDS)
    _submit(target, plan, deadline)
    membership: dict[str, Any] = {}

    def pending() -> str:
        nonlocal membership
        try:
            membership = target.call_json("RESPKV.MEMBERS")
        except (ErrorReply, Unreachable) as error:
            return f"the takeover is decided, but the node does not report on it: {error}"
        if membership["version"] < plan["version"]:
            return "the takeover is decided, but the node has yet to store it: check its disk"
        left = membership["taking_over"]
        return f"the takeover is decided; waiting for {plural(left, 'leader')}" if left else ""

    wait(pending, deadline, show)
    return membership


def _submit(target: Target, plan: dict[str, Any], deadline: float) -> None:
    """Repeat the request until its outcome is known."""
    consent = "ACCEPT-LOSS" if plan["doubts"] else "CONFIRM"
    may_take_effect = False
    while True:
        try:
            target.call_json("RESPKV.TAKEOVER", consent, *[each["id"] for each in plan["lost"]])
            return
        except (ErrorReply, Unreachable) as error:
            failure = error
        # A node that has applied the takeover refuses the next, so only its version tells.
        is_open = isinstance(failure, Unreachable) or is_outcome_unknown(failure)
        if may_take_effect or is_open:
            may_take_effect = True
            with suppress(ErrorReply, Unreachable):
                if target.call_json("RESPKV.MEMBERS")["version"] >= plan["version"]:
                    return
                may_take_effect = is_open or str(failure).startswith("LOADING")
        if not (may_take_effect or is_brief(failure)):
            raise failure
        reason = str(failure).removeprefix("TRYAGAIN ")
        if may_take_effect and time.monotonic() > deadline:
            raise OperationTimeout(
                "timed out, and the outcome is unknown: "
                f"{reason.removesuffix('; ' + NOTHING_CHANGED.decode())}. Do not take over at the "
                "other site; run respkv cluster check here"
            )
        sleep_before_retry(deadline, reason)
