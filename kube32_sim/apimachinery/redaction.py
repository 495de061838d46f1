"""Keep Secret data and tokens out of error messages and logs.

Upstream's errors can quote a request body, a patch or the patched object. For a Secret this would expose all of its
data, and kubectl's output often ends up in CI logs.
"""

import re
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError

REDACTED = "<secret contents redacted>"  # the placeholder that upstream's Secret validation uses
SENSITIVE_KINDS = frozenset(("Secret", "TokenRequest", "TokenReview"))
_SENSITIVE_PATH_RE = re.compile(r"/(?:secrets|tokenreviews)(?:/|$)|/serviceaccounts/[^/]*/token(?:/|$)")
_QUOTED = re.compile(r"(unknown anchor) '.*'|(, got) .*", re.DOTALL)


def is_sensitive(resource_type: Any) -> bool:
    """Return whether a resource type is a built-in kind that contains credentials."""
    return resource_type.kind in SENSITIVE_KINDS and resource_type.custom is None


def is_sensitive_path(path: str) -> bool:
    """Return whether a decoded request path addresses Secrets, TokenReviews or service account tokens."""
    return _SENSITIVE_PATH_RE.search(path) is not None


def redact_message(reason: str) -> str:
    """Remove the client's input from the `unknown anchor '...'` and `, got ...` parts of an error message."""
    return _QUOTED.sub(lambda match: f"{match[1]}" if match[1] else f"{match[2]} another value", reason)


def redact_patch_error(error: ApiError) -> ApiError:
    """Return a redacted replacement for a 400 error, which may quote the patch. Return other errors unchanged."""
    return errors.bad_request(f"the patch cannot be applied: {REDACTED}") if error.code == 400 else error


def redact_error_values(error: ApiError) -> ApiError:
    """Return a copy of a 400, 409 or 422 error that names the invalid fields but omits their values.

    A patch may have copied secret data into those fields. Other errors are returned unchanged.
    """
    if error.code not in (400, 409, 422):
        return error
    causes = (error.details or {}).get("causes", ())
    fields = ", ".join(dict.fromkeys(str(cause.get("field", "")) for cause in causes)) or "the object"
    return ApiError(error.code, error.reason, f"{fields}: invalid after applying the patch: {REDACTED}", {})
