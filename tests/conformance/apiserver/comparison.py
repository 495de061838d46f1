"""Normalize and compare the responses of two API servers."""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import orjson

# Requests use times before 2020, addresses outside 10.96.0.0/12 and short UIDs, so their values are still compared.
_GENERATED_VALUES = (
    (re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"), "<uid>"),
    (re.compile(r"20[2-9]\d-\d\d-\d\dT\d\d:\d\d:\d\d"), "<time>"),
    (re.compile(r"\b10\.(9[6-9]|10\d|11[01])\.\d+\.\d+"), "<cluster IP>"),
    (re.compile(r'(?<="resourceVersion":")\d+'), "<version>"),
    (re.compile(r'(?<="continue":")[^"]+'), "<token>"),
    (re.compile(r"\b3[0-2]\d\d\d\b"), "30000"),  # node ports
    (re.compile(r"\b\d\dy\b"), "<years>"),  # ages of the times in requests, which grow after a recording
)
_RECENT_AGE = re.compile(r"\d+s|\d+m(\d+s)?")


@dataclass(frozen=True)
class Request:
    """An HTTP request. A body other than bytes or None is sent as JSON."""

    method: str
    path: str
    body: Any = None
    headers: Mapping[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{self.method} {self.path} {self.headers or ''} {orjson.dumps(self.body, default=repr).decode()}"


@dataclass(frozen=True)
class Response:
    """An HTTP response. `body` is the decoded JSON document, or else the text."""

    code: int
    content_type: str
    warnings: list[str]
    body: Any


@dataclass(frozen=True)
class Difference:
    """Two values at one path of the normalized responses, such as `body.spec.ports.0.name`. None means absent."""

    path: str
    real: Any
    simulated: Any

    def __str__(self) -> str:
        return f"{self.path}: real {self.real!r}, simulated {self.simulated!r}"


def _keep_wording(message: str) -> str:
    return message


@dataclass(frozen=True)
class Exchange:
    """A request, as sent to the real server, and both responses."""

    request: Request
    real: Response
    simulated: Response

    @property
    def succeeded(self) -> bool:
        return self.real.code < 300 and self.simulated.code < 300

    def differences(self, reword: Callable[[str], str] = _keep_wording) -> list[Difference]:
        """Compare the normalized responses. If the codes differ, report only the errors.

        Warnings and the field errors of a 422 are compared one by one, as described in `_compare_messages`.

        Args:
            reword: Rewrites each field error and warning of both servers before the comparison.
        """
        real, simulated = normalize(self.real), normalize(self.simulated)
        same_code = real["code"] == simulated["code"]
        if not same_code and (self.succeeded or not all(r["code"] < 300 or _causes(r) for r in (real, simulated))):
            return [Difference("code", _summarize(real), _summarize(simulated))]
        errors = [[reword(error) for error in _pop_field_errors(response)] for response in (real, simulated)]
        differences = _compare_messages("errors", *errors)
        if same_code:
            warnings = [[reword(warning) for warning in response.pop("warnings")] for response in (real, simulated)]
            differences += _compare_messages("warnings", *warnings)
            differences += compare(real, simulated)
        return differences


def _causes(response: dict[str, Any]) -> list[dict[str, str]]:
    return response["body"].get("details", {}).get("causes", []) if response["code"] == 422 else []


def _pop_field_errors(response: dict[str, Any]) -> list[str]:
    """Remove the field errors from a response's details and message, and return them as `reason field: message`."""
    causes, body = _causes(response), response["body"]
    texts = [f"{cause.get('field', '')}: {cause.get('message', '')}" for cause in causes]
    if causes:
        del body["details"]["causes"]
        joined = ", ".join(dict.fromkeys(texts))
        body["message"] = body["message"].removesuffix(f"[{joined}]" if len(set(texts)) > 1 else joined)
    return [f"{cause.get('reason')} {text}" for cause, text in zip(causes, texts, strict=True)]


def _compare_messages(path: str, real: list[str], simulated: list[str]) -> list[Difference]:
    """Compare two lists of messages.

    A message that only one server sent is reported at `path`, and one that a server sent more often at `path.repeated`.
    If both lists have the same messages, the first two that are out of order are reported at `path.order`.
    """
    differences = [
        Difference(f"{path}.repeated" if text in simulated else path, text, None)
        for text in Counter(real) - Counter(simulated)
    ] + [
        Difference(f"{path}.repeated" if text in real else path, None, text)
        for text in Counter(simulated) - Counter(real)
    ]
    pairs = zip(real, simulated, strict=False)
    return differences or [Difference(f"{path}.order", *texts) for texts in pairs if texts[0] != texts[1]][:1]


def _summarize(response: dict[str, Any]) -> str:
    code, body = response["code"], response["body"]
    return str(code) if code < 300 else f"{code} {body.get('message') if isinstance(body, dict) else body}"


def normalize(response: Response) -> dict[str, Any]:
    """Return a response as a dict, with placeholders for the values that each server generates for itself."""
    text = orjson.dumps(response).decode()
    for pattern, placeholder in _GENERATED_VALUES:
        text = pattern.sub(placeholder, text)
    normalized: dict[str, Any] = orjson.loads(text)
    _normalize_object(normalized["body"])
    return normalized


def _normalize_object(obj: Any) -> None:
    if not isinstance(obj, dict):
        return
    # The servers sort these entries by their timestamps, which have a resolution of one second.
    entries = (obj.get("metadata") or {}).get("managedFields") or []
    entries.sort(
        key=lambda entry: [entry.get(key, "") for key in ("operation", "manager", "subresource", "apiVersion")]
    )
    for column in obj.get("columnDefinitions") or ():
        del column["description"]
    for row in obj.get("rows") or ():
        row["cells"] = ["<age>" if _RECENT_AGE.fullmatch(str(cell)) else cell for cell in row["cells"]]
        _normalize_object(row.get("object"))
    for item in obj.get("items") or ():
        _normalize_object(item)


def compare(real: Any, simulated: Any, path: str = "") -> Iterator[Difference]:
    """Yield the innermost values that differ. A null field equals an absent one."""
    if real == simulated:
        return
    if isinstance(real, list) and isinstance(simulated, list) and len(real) == len(simulated):
        real, simulated = dict(enumerate(real)), dict(enumerate(simulated))
    if isinstance(real, dict) and isinstance(simulated, dict):
        for key in real | simulated:
            yield from compare(real.get(key), simulated.get(key), f"{path}.{key}" if path else key)
    else:
        yield Difference(path, real, simulated)
