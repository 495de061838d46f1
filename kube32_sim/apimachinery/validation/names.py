"""Validate the syntax of names, labels and keys.

Each validator returns a list of messages from apimachinery's `util/validation` and `api/validate/content`, which is
empty if the value is valid. The lists can be shared, so callers must not modify them. With `prefix`, the value is a
generateName and may end in a dash.
"""

import re

from kube32_sim.apimachinery.util.caches import memoize_short_strings

NO_ERRORS: list[str] = []

_LABEL = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_SUBDOMAIN = rf"{_LABEL}(\.{_LABEL})*"
_DNS1035 = "[a-z]([-a-z0-9]*[a-z0-9])?"
_KEY_NAME = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
_LABEL_VALUE = "(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?"
_CONFIG_KEY = "[-._a-zA-Z0-9]+"
_HTTP_HEADER = "[-A-Za-z0-9]+"
_WILDCARD = rf"\*\.{_SUBDOMAIN}"
_PERCENT = "[0-9]+%"

_is_label = re.compile(_LABEL).fullmatch
_is_subdomain = re.compile(_SUBDOMAIN).fullmatch
_is_dns1035 = re.compile(_DNS1035).fullmatch
_is_key_name = re.compile(_KEY_NAME).fullmatch
_is_label_value = re.compile(_LABEL_VALUE).fullmatch
_is_config_key = re.compile(_CONFIG_KEY).fullmatch
_is_http_header = re.compile(_HTTP_HEADER).fullmatch
_is_wildcard = re.compile(_WILDCARD).fullmatch
_is_percent = re.compile(_PERCENT).fullmatch
_is_port_name = re.compile("[-a-z0-9]+").fullmatch
_has_letter = re.compile("[a-z]").search
PLAIN_LABEL = "[a-z0-9](?:[-a-z0-9]*[a-z0-9])?"
_is_plain_key = re.compile(
    rf"(?:(?=[^/]{{1,253}}/){PLAIN_LABEL}(?:\.{PLAIN_LABEL})*/)?(?:[A-Za-z0-9][-A-Za-z0-9_.]{{0,61}})?[A-Za-z0-9]"
).fullmatch

EMPTY_MSG = "must be non-empty"
MAX_USER_ID = 2147483647


def format_regex_error(message: str, pattern: str, *examples: str) -> str:
    """Append examples and the pattern to a message, reproducing upstream's irregular spacing."""
    formatted = " or ".join(f"'{example}', " for example in examples)
    return f"{message} (e.g. {formatted}regex used for validation is '{pattern}')"


def format_max_length_error(length: int) -> str:
    return f"must be no more than {length} characters"


def format_max_bytes_error(length: int) -> str:
    return f"must be no more than {length} bytes"


def format_range_error(low: int, high: int) -> str:
    return f"must be between {low} and {high}, inclusive"


def count_utf8_bytes(value: str) -> int:
    """Return the length in UTF-8 bytes, like Go's `len`."""
    return len(value) if value.isascii() else len(value.encode("utf-8", "surrogatepass"))


def _mask_trailing_dash(value: str, prefix: bool) -> str:
    """Mask the trailing dash of a name prefix so that it passes validation (upstream's maskTrailingDash)."""
    return f"{value[:-2]}a" if prefix and len(value) > 1 and value.endswith("-") else value


_LABEL_MSG = format_regex_error(
    "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end "
    "with an alphanumeric character",
    _LABEL,
    "my-name",
    "123-abc",
)
_SUBDOMAIN_MSG = format_regex_error(
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start "
    "and end with an alphanumeric character",
    _SUBDOMAIN,
    "example.com",
)
_DNS1035_MSG = format_regex_error(
    "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, "
    "and end with an alphanumeric character",
    _DNS1035,
    "my-name",
    "abc-123",
)
_KEY_RULE_MSG = (
    "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character"
)
_KEY_NAME_MSG = format_regex_error(f"name part {_KEY_RULE_MSG}", _KEY_NAME, "MyName", "my.name", "123-abc")
_KEY_MSG = (
    format_regex_error(f"a valid label key {_KEY_RULE_MSG}", _KEY_NAME, "MyName", "my.name", "123-abc")
    + " with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')"
)
_LABEL_VALUE_MSG = format_regex_error(
    "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start "
    "and end with an alphanumeric character",
    _LABEL_VALUE,
    "MyValue",
    "my_value",
    "12345",
)
_CONFIG_KEY_MSG = format_regex_error(
    "a valid config key must consist of alphanumeric characters, '-', '_' or '.'",
    _CONFIG_KEY,
    "key.name",
    "KEY_NAME",
    "key-name",
)
_HTTP_HEADER_MSG = format_regex_error(
    "a valid HTTP header must consist of alphanumeric characters or '-'", _HTTP_HEADER, "X-Header-Name"
)
_WILDCARD_MSG = format_regex_error(
    "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of "
    "lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character",
    _WILDCARD,
    "*.example.com",
)
_PERCENT_MSG = format_regex_error(
    "a valid percent string must be a numeric string followed by an ending '%'", _PERCENT, "1%", "93%"
)
_ENV_NAME_MSG = "a valid environment variable name must consist only of printable ASCII characters other than '='"


def validate_dns1123_label(value: str, *, prefix: bool = False) -> list[str]:
    value = _mask_trailing_dash(value, prefix)
    errors = [format_max_length_error(63)] if count_utf8_bytes(value) > 63 else NO_ERRORS
    if not _is_label(value):
        errors = [*errors, "must not contain dots" if _is_subdomain(value) else _LABEL_MSG]
    return errors


def validate_dns1123_subdomain(value: str, *, prefix: bool = False) -> list[str]:
    value = _mask_trailing_dash(value, prefix)
    errors = [format_max_length_error(253)] if count_utf8_bytes(value) > 253 else NO_ERRORS
    return errors if _is_subdomain(value) else [*errors, _SUBDOMAIN_MSG]


def validate_dns1035_label(value: str, *, prefix: bool = False) -> list[str]:
    value = _mask_trailing_dash(value, prefix)
    errors = [format_max_length_error(63)] if count_utf8_bytes(value) > 63 else NO_ERRORS
    return errors if _is_dns1035(value) else [*errors, _DNS1035_MSG]


def validate_path_segment(value: str, *, prefix: bool = False) -> list[str]:
    """Validate a name whose only requirement is to be a safe URL path segment. RBAC objects have such names."""
    if not prefix and value in (".", ".."):
        return [f"may not be '{value}'"]
    return [f"may not contain '{part}'" for part in ("/", "%") if part in value]


def validate_wildcard_subdomain(value: str) -> list[str]:
    errors = [format_max_length_error(253)] if count_utf8_bytes(value) > 253 else NO_ERRORS
    return errors if _is_wildcard(value) else [*errors, _WILDCARD_MSG]


@memoize_short_strings
def validate_qualified_name(value: str) -> list[str]:
    """Validate a qualified name such as a label key: `name` or `dns-subdomain/name`."""
    if _is_plain_key(value):
        return NO_ERRORS
    head, slash, name = value.partition("/")
    if "/" in name:
        return [_KEY_MSG]
    errors: list[str] = []
    if not slash:
        name = head
    elif not head:
        errors.append(f"prefix part {EMPTY_MSG}")
    else:
        errors.extend(f"prefix part {reason}" for reason in validate_dns1123_subdomain(head))
    if not name:
        errors.append(f"name part {EMPTY_MSG}")
    elif count_utf8_bytes(name) > 63:
        errors.append(f"name part {format_max_bytes_error(63)}")
    if not _is_key_name(name):
        errors.append(_KEY_NAME_MSG)
    return errors


def validate_label_value(value: str) -> list[str]:
    errors = [format_max_bytes_error(63)] if count_utf8_bytes(value) > 63 else NO_ERRORS
    return errors if _is_label_value(value) else [*errors, _LABEL_VALUE_MSG]


def validate_port_name(value: str) -> list[str]:
    """Validate an IANA service name: at most 15 characters of `[-a-z0-9]`, including a letter."""
    errors = []
    if count_utf8_bytes(value) > 15:
        errors.append(format_max_length_error(15))
    if not _is_port_name(value):
        errors.append("must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)")
    if not _has_letter(value):
        errors.append("must contain at least one letter (a-z)")
    if "--" in value:
        errors.append("must not contain consecutive hyphens")
    if value.startswith("-") or value.endswith("-"):
        errors.append("must not begin or end with a hyphen")
    return errors


def validate_port_number(value: int) -> list[str]:
    return NO_ERRORS if 1 <= value <= 65535 else [format_range_error(1, 65535)]


@memoize_short_strings
def validate_config_map_key(value: str) -> list[str]:
    errors = [format_max_length_error(253)] if count_utf8_bytes(value) > 253 else NO_ERRORS
    if not _is_config_key(value):
        errors = [*errors, _CONFIG_KEY_MSG]
    return [*errors, *validate_no_chdir_prefix(value)]


def validate_no_chdir_prefix(value: str) -> list[str]:
    if value in (".", ".."):
        return [f"must not be '{value}'"]
    return ["must not start with '..'"] if value.startswith("..") else NO_ERRORS


def validate_env_var_name(value: str) -> list[str]:
    if not value:
        return [f"environment variable name {EMPTY_MSG}"]
    if value.isascii() and value.isprintable() and "=" not in value:
        return NO_ERRORS
    return [_ENV_NAME_MSG]


def validate_http_header_name(value: str) -> list[str]:
    return NO_ERRORS if _is_http_header(value) else [_HTTP_HEADER_MSG]


def validate_percent(value: str) -> list[str]:
    return NO_ERRORS if _is_percent(value) else [_PERCENT_MSG]


def validate_user_or_group_id(value: int) -> list[str]:
    return NO_ERRORS if 0 <= value <= MAX_USER_ID else [format_range_error(0, MAX_USER_ID)]
