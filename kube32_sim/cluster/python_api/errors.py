"""Convert the errors that a caller has caused to the types that the Python API documents."""

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.usage_errors import UsageError
from kube32_sim.options.errors import OptionError, UnknownOptionError

EXPECTED_ERRORS = (UsageError, ApiError)
"""The errors whose message tells the caller enough, so that they are raised again without the internal traceback."""

# Each `UsageError` is one of these. A subclass comes before its base.
_PUBLIC_USAGE_ERRORS = (UnknownOptionError, OptionError, TimeoutError, AssertionError, TypeError, ValueError)


def to_public_error(error: Exception) -> Exception:
    """Return one of the `EXPECTED_ERRORS` as an instance of its nearest public class, without a traceback."""
    public: Exception
    if isinstance(error, ApiError):
        public = ApiError(error.code, error.reason, error.message, error.details, error.headers, error.metadata)
    else:
        public = next(kind for kind in _PUBLIC_USAGE_ERRORS if isinstance(error, kind))(*error.args)
    vars(public).update(vars(error))  # This includes the notes.
    return public
