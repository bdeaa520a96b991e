"""Whose keys a request uses. No default is safe, so the application must say it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from .._http import Request
from ._fingerprint import OF_NOTHING, caller, of_user
from ._rule import Rule

# Cookies change between attempts, so only a rule that names them lets them count.
_WITHOUT_USER_ID = ("authorization",)
# The default of 0.6.0. A key that is stored under it must not run again.
_FORMER_DEFAULT = ("authorization", "cookie")


def with_callers(
    rules: Sequence[Rule], default: Sequence[str] | None, *, has_user: bool
) -> list[Rule]:
    """The rules, each with its `caller`, and a last one for all other requests.

    A rule without its own takes `default`, or else that of a last rule without `route`.
    """
    declared = Rule(caller=default)
    complete = [*rules] if rules and not rules[-1].route else [*rules, declared]
    default = default or complete[-1].caller
    if default is None and has_user:
        default = _WITHOUT_USER_ID
    for at, rule in enumerate(complete):
        if rule.caller is None and default is None:
            raise _undeclared(rule)
        complete[at] = rule = rule if rule.caller else replace(rule, caller=default)
        if rule.caller_required and rule._is_for_nobody and not has_user:
            rule._bad("caller", "it is `nobody`, but a caller is required")
    return complete


def _undeclared(rule: Rule) -> ValueError:
    requests = f"`{rule.route}`" if rule.route else "a request with an idempotency key"
    return ValueError(
        f"the middleware does not know who sends {requests}, so a retry could run again, or get "
        "another caller's response. Give it `user`, a function that returns the user's id; or "
        '`caller`, the headers that identify a caller, as in `caller=["x-api-key"]`; or '
        '`caller=["nobody"]`, if all callers share one set of keys'
    )


def caller_fields(rule: Rule, request: Request, user_id: str | None) -> dict[str, str]:
    """The fields `caller` and `former_caller` of a begin, where they apply."""
    if user_id is not None:
        current: str | None = of_user(user_id)
    else:
        current = None if rule._is_for_nobody else caller(rule.caller or (), request)
    fields = {} if current is None else {"caller": current}
    if (former := caller(_FORMER_DEFAULT, request)) != current:
        fields["former_caller"] = former or ""
    return fields


def guest_part(rule: Rule, fields: Mapping[str, str], *, is_look: bool = False) -> dict[str, str]:
    """Requests without a caller share their keys, but must not get each other's responses.

    So their cookies count for the fingerprint. As a caller, a changed cookie would run them again.
    A look compares only the parts that it has, so it has this one also without cookies.
    """
    digest = fields.get("former_caller") or (OF_NOTHING if is_look else None)
    return {"caller": digest} if digest and not ("caller" in fields or rule._is_for_nobody) else {}
