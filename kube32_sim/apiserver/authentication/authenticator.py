"""Authenticate requests by client certificate, static token or ServiceAccount token."""

import csv
import logging
import re
import unicodedata
from base64 import urlsafe_b64decode
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from aiohttp import hdrs, web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.inputs.text import BYTE_ORDER_MARK, read_text
from kube32_sim.apimachinery.output.terminal import escape_unprintable
from kube32_sim.apimachinery.users import ADMIN, ANONYMOUS, User
from kube32_sim.apiserver.authentication.client_certificates import X509Authenticator
from kube32_sim.apiserver.endpoints import websockets
from kube32_sim.apiserver.filters.origins import OriginFilter
from kube32_sim.apiserver.registry.tokens import BearerTokenAuthenticator
from kube32_sim.apiserver.server.exposure import warn_if_world_readable
from kube32_sim.options import OptionError, ServeOptions
from kube32_sim.options.errors import blame_option

# Token files use Go's CSV dialect without multiline fields. Parsing is strict because an unclosed quote could give one
# user the groups of the next.

_VALID_QUOTING = re.compile(r'(?>(?: *+(?:"(?>(?:[^"]|"")*)"|[^",]*+)(?:,|$))*)')
"""Matches lines whose quotes enclose whole fields. Python's csv module would accept stray quotes."""
_REQUIRED_COLUMNS = 3
_COLUMN_TITLE = re.compile(r"(bearer|access|api|auth)?token|(user|login)(name|id)?|name|u?id|group(name)?")
_LINE_BREAK = re.compile(rf"\r?\n{BYTE_ORDER_MARK}?")  # Each of several joined files may have a byte order mark.
_CONTROL_CATEGORIES = ("Cc", "Zl", "Zp")  # Unicode control characters and line separators


class MalformedLineError(ValueError):
    """A line of a token file is malformed. The message starts with the line number."""


def parse_records(text: str) -> Iterator[tuple[int, list[str]]]:
    """Yield (line number, CSV fields) for each line, skipping blanks and `#` comments. May raise MalformedLineError."""
    for number, line in enumerate(_LINE_BREAK.split(text), 1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        try:
            fields = _split_fields(line)
        except (csv.Error, ValueError) as error:
            raise MalformedLineError(f"line {number}: {error}") from None
        if any(map(str.strip, fields)):  # A spreadsheet saves a blank row as `,,,`.
            yield number, fields


def _split_fields(line: str) -> list[str]:
    if _has_control_characters(line.replace("\t", " ")):
        raise ValueError("a CSV field contains control characters")
    if line.partition(",")[0].count(";") >= _REQUIRED_COLUMNS - 1:  # Spreadsheets in many countries save CSV like this.
        raise ValueError("the fields must be separated by commas, not semicolons")
    if _VALID_QUOTING.fullmatch(line) is None:
        raise ValueError('a quote (") is not closed or does not enclose a whole field')
    (fields,) = csv.reader([line], skipinitialspace=True, strict=True)
    if any("\t" in field.strip(" \t") for field in fields):
        raise ValueError("a CSV field contains a tab")
    return fields


def _has_control_characters(text: str) -> bool:
    return any(unicodedata.category(char) in _CONTROL_CATEGORIES for char in text)


log = logging.getLogger(__name__)


def read_tokens(path: Path) -> dict[bytes, User]:
    """Read a file of `token,user,uid,"group1,group2"` lines, like kube-apiserver's --token-auth-file.

    Return the users by token. Raise OptionError if the file is unreadable, malformed or has no tokens.
    """
    with blame_option(f"--token-file {path}"):
        text = read_text(path, may_time_out=True)
    tokens: dict[bytes, User] = {}
    try:
        for number, record in parse_records(text):
            if _is_header(record):  # Upstream would let anyone log in with the token `token`.
                continue
            token, user = _parse_record(record, number)
            if token in tokens:  # as in upstream, the last entry wins
                log.warning("--token-file %s, line %d: duplicates the token of %s", path, number, tokens[token].name)
            if any(map(str.strip, record[4:])):  # upstream also ignores extra columns
                log.warning(
                    '--token-file %s, line %d: extra columns are ignored; quote multiple groups as "group1,group2"',
                    path, number,
                )  # fmt: skip
            tokens[token] = user
    except MalformedLineError as error:
        raise OptionError(f"--token-file {path}, {error}") from error
    if not tokens:
        raise OptionError(f"--token-file {path}: the file contains no tokens")
    warn_if_world_readable("--token-file", path)
    return tokens


def select_kubeconfig_token(tokens: Mapping[bytes, User], options: ServeOptions) -> bytes:
    """Return the token for the generated kubeconfig: the first administrator's, or else the first user's."""
    admins = [token for token, user in tokens.items() if "system:masters" in user.groups]
    if admins:
        return admins[0]
    token, user = next(iter(tokens.items()))
    if options.authorization_mode and "AlwaysAllow" not in options.authorization_modes:
        log.warning(
            "--token-file %s: no user is in the group system:masters; the kubeconfig uses the token of %s, who may "
            "lack permissions with --authorization-mode=%s",
            options.token_file, escape_unprintable(user.name), options.authorization_mode,
        )  # fmt: skip
    return token


def _is_header(record: Sequence[str]) -> bool:
    """Return whether a row holds the titles of the columns, such as `token,user,uid` or `Bearer Token,Name,ID`."""
    words = [re.sub(r"[\W_]", "", field).lower().removesuffix("s") for field in record]
    is_title = [_COLUMN_TITLE.fullmatch(word) is not None for word in words]
    return is_title[0] and sum(is_title) >= _REQUIRED_COLUMNS


def _parse_record(record: Sequence[str], number: int) -> tuple[bytes, User]:
    """Convert the fields of line `number` to a token and a user, or raise MalformedLineError."""
    token, name, uid, *rest = [*map(str.strip, record), "", ""]
    if len(record) < _REQUIRED_COLUMNS or not token or not name:
        raise MalformedLineError(f'line {number}: expected token,user,uid[,"group1,group2"]')
    groups = tuple(group.strip() for group in rest[0].split(",") if group.strip())
    return token.encode(), User(name, uid, (*groups, "system:authenticated"))


def _read_websocket_authorization(request: web.BaseRequest) -> str | None:
    """Return the Authorization header that a WebSocket's subprotocol stands for. Browsers cannot set that header."""
    if hdrs.SEC_WEBSOCKET_PROTOCOL not in request.headers or not websockets.is_upgrade(request):
        return None
    for protocol in websockets.list_protocols(request, with_token=True):
        if protocol.startswith(websockets.BEARER_PROTOCOL_PREFIX):
            encoded = protocol.removeprefix(websockets.BEARER_PROTOCOL_PREFIX)
            try:
                return f"Bearer {urlsafe_b64decode(encoded + '==').decode()}"
            except ValueError:
                raise errors.unauthorized() from None
    return None


class Authenticator:
    """Authenticator that identifies the sender of an HTTP request by certificate or bearer token.

    Unless TLS or a token file is configured, requests without credentials are authenticated as the administrator.

    Args:
        certificates: Client certificate authenticator, or None if certificates are not requested.
        origins: Filter for browser origins.
    """

    def __init__(
        self,
        tokens: BearerTokenAuthenticator,
        certificates: X509Authenticator | None,
        origins: OriginFilter,
    ) -> None:
        self.tokens = tokens
        self._certificates = certificates
        self.origins = origins

    def check_origin(self, request: web.BaseRequest) -> None:
        """Raise a 403 ApiError if the request comes from a web page whose origin is not allowed."""
        self.origins.check(request)

    def authenticate(self, request: web.BaseRequest) -> User:
        """Return the user who sent a request. As in upstream, a valid certificate takes precedence over a token.

        Raises:
            ApiError: 401 for invalid credentials, or 403 for a disallowed origin.
        """
        self.check_origin(request)
        authorization = request.headers.get(hdrs.AUTHORIZATION) or _read_websocket_authorization(request)
        if self._certificates is None:
            return self._authenticate_token(authorization)
        try:
            user = self._certificates.authenticate(request.transport)
        except ValueError:
            user = self._authenticate_token(authorization)  # the token may still be valid
            if user.is_anonymous:
                raise errors.unauthorized() from None
        return user or self._authenticate_token(authorization)

    def _authenticate_token(self, authorization: str | None) -> User:
        scheme, _, token = (authorization or "").partition(" ")
        token = token.strip() if scheme.lower() == "bearer" else ""  # upstream ignores other schemes
        no_token_file = self.tokens.static is None
        if not token:
            return ADMIN if no_token_file else ANONYMOUS
        result = self.tokens.authenticate_token(token)
        if result is None and no_token_file:
            return ADMIN
        if result is None or result.user is None:
            raise errors.unauthorized()
        return result.user
