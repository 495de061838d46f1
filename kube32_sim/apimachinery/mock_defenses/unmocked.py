"""Give code that runs in the middle of a user's test the functions and classes that the test may have mocked.

Importing a function by name is not enough for a module that is loaded on first use: it would keep the mock for good.
For that reason, import the classes of `datetime` from here. Freezegun and time-machine still reach them.
"""

import datetime as datetime_module
import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.machinery import BuiltinImporter, ModuleSpec
from io import FileIO
from stat import S_ISREG
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
else:
    # `datetime` copies its names from this built-in module, which has no type stubs.
    from _datetime import UTC, date, datetime, timedelta, timezone, tzinfo

__all__ = [
    "IS_LINUX",
    "IS_WINDOWS",
    "UNIX_EPOCH",
    "UTC",
    "date",
    "datetime",
    "hide_time_mocks",
    "is_file",
    "is_link",
    "read_date",
    "read_real_file",
    "timedelta",
    "timezone",
    "tzinfo",
    "unmocked_os",
    "unmocked_time",
]

# A test of a board's script may set `sys.platform` to "esp32". .ci/platform-types gives mypy these values.
IS_LINUX = sys.platform == "linux"
IS_WINDOWS = sys.platform == "win32"

UNIX_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
"""A module that is first imported under freezegun would keep an instance of its class, so this one is created here."""

# Freezegun replaces this module's names too, but not the values of a dict.
_REAL_CLASSES = {"date": date, "datetime": datetime, "timedelta": timedelta, "timezone": timezone}

unmocked_os = sys.modules[os.name]
"""The built-in module `posix` or `nt`, from which `os` copies functions such as `listdir`."""

unmocked_time: Any = BuiltinImporter.create_module(ModuleSpec("time", loader=None))
"""A second instance of the built-in module `time`, which no mock reaches. The shared clock patches its `monotonic`."""
BuiltinImporter.exec_module(unmocked_time)


def read_date() -> float:
    """Return the Unix time, which follows freezegun and time-machine, but no mock of `time.time`.

    A program under those libraries compares its own date with the dates of the cluster's objects.
    """
    return datetime.now(UTC).timestamp()


def is_file(path: str | os.PathLike[str]) -> bool:
    """Return whether a path leads to a regular file, as `os.path.isfile` does."""
    try:
        return S_ISREG(unmocked_os.stat(path).st_mode)
    except OSError, ValueError:
        return False


def is_link(path: str | os.PathLike[str]) -> bool:
    """Return whether a path is a symbolic link or, on Windows, a junction."""
    try:
        return bool(unmocked_os.readlink(path))
    except OSError, ValueError:
        return False


def read_real_file(path: str | os.PathLike[str]) -> bytes:
    """Return the content of a file on the host, even under pyfakefs or a mock of `open`."""
    with FileIO(path) as file:
        return file.readall()


@contextmanager
def hide_time_mocks() -> Iterator[None]:
    """Keep the libraries that the block imports from saving a test's mock, as `from time import monotonic` would.

    Use this only in the caller's thread. In another one, the test could remove its mock before the block restores it.
    """
    functions = {name: getattr(time, name) for name in ("time", "monotonic", "sleep")}
    mocks = {name: each for name, each in functions.items() if _is_replaced(each)}
    current_classes = {name: getattr(datetime_module, name) for name in _REAL_CLASSES}
    vars(time).update({name: getattr(unmocked_time, name) for name in mocks})
    vars(datetime_module).update(_REAL_CLASSES)
    try:
        yield
    finally:
        vars(time).update(mocks)
        vars(datetime_module).update(current_classes)


def _is_replaced(function: object) -> bool:
    # A mock with `autospec=True` claims to be a built-in function too.
    return not isinstance(function, BuiltinFunctionType) or hasattr(function, "mock_calls")
