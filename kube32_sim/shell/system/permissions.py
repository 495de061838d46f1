"""Linux's permission checks, for users and owners that may be unknown."""

from collections.abc import Iterable

from kube32_sim.shell.errors import NotSimulated
from kube32_sim.shell.system.image import Identity, User
from kube32_sim.shell.system.volumes import Node

READ = 4
WRITE = 2
EXECUTE = 1

UNKNOWN_USER = "the image's user is unknown (set runAsUser and runAsGroup, or `user` in a ContainerBehavior)"

Possible = set[bool]
"""The answers that a yes-or-no question could have. It has both if it depends on an unknown user or owner."""


def _compare(first: Identity, second: Identity) -> Possible:
    if first == second:
        return {True}
    return {False} if isinstance(first, int) and isinstance(second, int) else {True, False}


def _any_of(answers: Iterable[Possible]) -> Possible:
    result = {False}
    for answer in answers:
        result = {first or second for first in result for second in answer}
    return result


def _is_capable(user: User, capability: str) -> Possible:
    return _compare(user.uid, 0) if capability in user.capabilities else {False}


def _is_member(user: User, gid: Identity) -> Possible:
    return _any_of(_compare(group, gid) for group in (user.gid, *user.groups))


def _decide(*alternatives: Possible) -> bool:
    answers = _any_of(alternatives)
    if len(answers) > 1:
        raise NotSimulated(f"a file's permissions matter, and {UNKNOWN_USER}")
    return answers.pop()


def is_permitted(user: User, node: Node, access: int) -> bool:
    """Return whether a user has all the bits of `access`. A script may use a node whose mode is unknown."""
    mode = node.mode
    if mode is None or mode & access * 0o111 == access * 0o111:
        return True
    if access & EXECUTE and node.kind != "directory" and not mode & 0o111:
        return False
    if user.uid == 0 and "DAC_OVERRIDE" in user.capabilities:
        return True
    is_owner = _compare(user.uid, node.uid)
    shifts = {6} if True in is_owner else set()
    if False in is_owner:
        shifts |= {3 if is_member else 0 for is_member in _is_member(user, node.gid)}
    return _decide({mode >> shift & access == access for shift in shifts}, _is_capable(user, "DAC_OVERRIDE"))


def may_act_as_owner(user: User, *nodes: Node) -> bool:
    """Return whether a user owns one of the nodes, or has the capability that replaces ownership."""
    owned = ({True, False} if node.mode is None else _compare(user.uid, node.uid) for node in nodes)
    return _decide(_is_capable(user, "FOWNER"), *owned)


def may_change_owner(user: User, node: Node, uid: Identity, gid: Identity) -> bool:
    """Return whether a user may give a node this owner and group."""
    requirements = (
        {True, False} if node.mode is None else _compare(user.uid, node.uid),
        _compare(uid, node.uid),
        _any_of((_compare(gid, node.gid), _is_member(user, gid))),
    )
    is_any_unmet = _any_of({not answer for answer in requirement} for requirement in requirements)
    return _decide(_is_capable(user, "CHOWN"), {not answer for answer in is_any_unmet})
