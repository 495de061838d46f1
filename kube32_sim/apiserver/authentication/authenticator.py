"""Authenticate requests by client certificate, static token file or ServiceAccount token, or as an administrator."""

from __future__ import annotations

import csv
import logging
import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.users import ADMIN, ANONYMOUS, User
from kube32_sim.apimachinery.util.special_files import read_with_timeout
from kube32_sim.apimachinery.util.terminal import escape_unprintable
from kube32_sim.apiserver.authentication.client_certificates import X509Authenticator
from kube32_sim.apiserver.filters.origins import OriginFilter
from kube32_sim.apiserver.registry.tokens import BearerTokenAuthenticator
from kube32_sim.apiserver.server.exposure import warn_if_world_readable
from kube32_sim.options import OptionError, ServeOptions

# The lines of a token file, taken apart: CSV as Go's `encoding/csv` has it, but that no field goes over lines. A quote
# that is left open would hand one user the groups of the next, so nothing here is guessed at.

_VALID_QUOTING = re.compile(r'(?: *+(?:"(?:[^"]|"")*+"|[^",]*+)(?:,|$))*+')
"""Lines in which quotes are around whole fields; Python's reader takes those within a field for letters."""
_CONTROL_CATEGORIES = ("Cc", "Zl", "Zp")
"""Unicode's categories of what commands a terminal or ends a line."""


class LineError(ValueError):
    """A line that is not what it should be; the message begins with its number."""


def parse_records(text: str) -> Iterator[tuple[int, list[str]]]:
    """(number of the line, its fields) of each that is neither empty nor a comment (`#`).  Raises LineError."""
    for number, line in enumerate(text.replace("\r\n", "\n").split("\n"), 1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        try:
            yield number, _split_fields(line)
        except (csv.Error, ValueError) as error:
            raise LineError(f"line {number}: {error}") from None


def _split_fields(line: str) -> list[str]:
    if _VALID_QUOTING.fullmatch(line) is None:
        raise ValueError('a quote (") is left open, or is not around a whole field')
    if _has_control_characters(line.replace("\t", " ")):
        raise ValueError("control characters in it")
    (fields,) = csv.reader([line], skipinitialspace=True, strict=True)
    if any("\t" in field.strip(" \t") for field in fields):
        raise ValueError("a tab in a field")
    return fields


def _has_control_characters(text: str) -> bool:
    """Whether there is anything in it that cannot be seen and is no space."""
    return any(unicodedata.category(letter) in _CONTROL_CATEGORIES for letter in text)


log = logging.getLogger(__name__)


class TokenFileError(OptionError):
    """A token file that cannot be used; the message names file and line."""


def read_tokens(path: Path) -> dict[bytes, User]:
    """`token,user,uid,"group1,group2"` a line, as kube-apiserver's --token-auth-file."""
    try:
        text = read_with_timeout(path).decode("utf-8-sig")
    except OSError as error:
        raise TokenFileError(f"--token-file {path}: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise TokenFileError(f"--token-file {path}: no UTF-8 text") from error
    tokens: dict[bytes, User] = {}
    try:
        for number, record in parse_records(text):
            token, user = _parse_record(record, number)
            if token in tokens:  # as upstream: told, and the last one counts
                log.warning("--token-file %s, line %d: the token of %s again", path, number, tokens[token].name)
            if any(map(str.strip, record[4:])):  # as upstream, they do not count
                log.warning(
                    '--token-file %s, line %d: what stands behind the groups is ignored; several are "quoted,together"',
                    path, number,
                )  # fmt: skip
            tokens[token] = user
    except LineError as error:
        raise TokenFileError(f"--token-file {path}, {error}") from error
    if not tokens:
        raise TokenFileError(f"--token-file {path}: no tokens in it")
    warn_if_world_readable("--token-file", path)
    return tokens


def select_kubeconfig_token(tokens: Mapping[bytes, User], options: ServeOptions) -> bytes:
    """Whose is put into the kubeconfig: an administrator's, or where there is none, which is told, the first."""
    admins = [token for token, user in tokens.items() if "system:masters" in user.groups]
    if admins:
        return admins[0]
    token, user = next(iter(tokens.items()))
    if options.authorization_mode and "AlwaysAllow" not in options.authorization_modes:
        log.warning(
            "--token-file %s: nobody there is in the group system:masters: with --authorization-mode=%s nobody "
            "administers this simulator, unless a certificate or a stored binding lets him; the kubeconfig is %s's",
            options.token_file, options.authorization_mode, escape_unprintable(user.name),
        )  # fmt: skip
    return token


def _parse_record(record: Sequence[str], number: int) -> tuple[bytes, User]:
    """(token, user) of one line's fields; LineError where they are not what they should be."""
    token, name, uid, *more = [*map(str.strip, record), "", ""]
    if len(record) < 3 or not token or not name:
        raise LineError(f'line {number}: expected token,user,uid[,"group1,group2"]')
    groups = tuple(group.strip() for group in more[0].split(",") if group.strip())
    return token.encode(), User(name, uid, (*groups, "system:authenticated"))


class Authenticator:
    """Of a server; where its tokens are of no file, everybody is an administrator who shows none.

    certificates: None where none are asked for.  origins: from where a page may call; None: from everywhere.
    """

    def __init__(
        self,
        tokens: BearerTokenAuthenticator,
        certificates: X509Authenticator | None = None,
        origins: OriginFilter | None = None,
    ) -> None:
        self.tokens = tokens
        self._certificates = certificates
        self._origins = origins

    def check_origin(self, request: web.BaseRequest) -> None:
        """Raises ApiError 403 for a page of somebody else."""
        if self._origins is not None:
            self._origins.check(request)

    def authenticate(self, request: web.BaseRequest) -> User:
        """Who sent a request; ApiError 403 for a page of somebody else, 401 for credentials that are not good.

        As upstream, a certificate comes first, and who has shown a good one needs no token.
        """
        self.check_origin(request)
        authorization = request.headers.get("Authorization")
        if self._certificates is None:
            return self._authenticate_token(authorization)
        try:
            user = self._certificates.authenticate(request.transport)
        except ValueError:
            user = self._authenticate_token(authorization)  # which may be a good one
            if user.anonymous:
                raise errors.unauthorized() from None
        return user or self._authenticate_token(authorization)

    def _authenticate_token(self, authorization: str | None) -> User:
        scheme, _, token = (authorization or "").partition(" ")
        token = token.strip() if scheme.lower() == "bearer" else ""  # as upstream: nobody knows another scheme
        open_to_all = self.tokens.static is None
        if not token:
            return ADMIN if open_to_all else ANONYMOUS
        known = self.tokens.known(token)
        if known is None and open_to_all:
            return ADMIN
        if known is None or known.user is None:
            raise errors.unauthorized()
        return known.user
