"""Errors whose message tells the caller all that they need, so that the fixtures hide the simulator's traceback.

Any other exception keeps its traceback, because it may be a bug in the simulator or in a function of the caller.
"""


class UsageError(Exception):
    """Base class of the errors that the caller caused. Each subclass is also one of Python's built-in exceptions."""


class UsageValueError(UsageError, ValueError):
    """An argument has an invalid value."""


class UsageTypeError(UsageError, TypeError):
    """An argument is unknown or has the wrong type."""


class UsageAssertionError(UsageError, AssertionError):
    """An object is not as the caller expected."""


class UsageTimeoutError(UsageError, TimeoutError):
    """What the caller waited for did not happen."""
