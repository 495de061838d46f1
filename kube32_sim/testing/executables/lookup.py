"""Decide whether the program of `start` is a Python script or another executable."""

import ast
import errno
import re
import shutil
import warnings
from pathlib import Path

from kube32_sim.apimachinery.util.usage_errors import UsageValueError

__tracebackhide__ = True

_PYTHON_SUFFIXES = (".py", ".pyw")
_BATCH_SUFFIXES = (".bat", ".cmd")
_PYTHON_SHEBANG = re.compile(rb"#!.*[/ ]python[\d.t]*(\s|$)")
_HEAD_BYTES = 256  # as much as Linux reads to find a file's format


def find_file(name: str, root: Path) -> Path | None:
    """Look for a program in the current directory, as `python` would, and in pytest's root directory."""
    found = [directory / name for directory in (Path.cwd(), root) if (directory / name).is_file()]
    if not found:
        return None
    first, last = found[0], found[-1]
    if first != last and first.read_bytes() != last.read_bytes():  # Testing the wrong copy could pass falsely.
        raise UsageValueError(f"cannot start {name}: {first} and {last} differ; pass an absolute path")
    return first


def describe_locations(name: str, root: Path) -> str:
    """Name the paths at which `find_file` looks."""
    return " or ".join(dict.fromkeys(str(directory / name) for directory in (Path.cwd(), root)))


def find_executable(name: str, root: Path, *, is_clock_shared: bool) -> Path | None:
    """Return the executable that `name` means, which may also be on PATH. Return None if it means a script."""
    if name.startswith("-") or Path(name).suffix in _PYTHON_SUFFIXES:
        return None
    on_path = shutil.which(name)
    path = find_file(name, root) or (Path(on_path).absolute() if on_path else None)
    if path is None and not is_clock_shared:
        raise UsageValueError(f"cannot start {name}: there is no file at {describe_locations(name, root)}, or on PATH")
    return None if path is None or _is_script(path, is_clock_shared=is_clock_shared) else path


def explain_start_error(path: Path, error: OSError) -> str:
    """Return why the system has refused to run a file, with a remedy if there is one."""
    if isinstance(error, PermissionError):
        return f"{error.strerror}; make it executable with `chmod +x`"
    if isinstance(error, FileNotFoundError):
        first_line = _read_head(path).partition(b"\n")[0]
        if first_line.startswith(b"#!") and first_line.endswith(b"\r"):
            return "its lines end with CRLF, so the interpreter that it names is not found; save it with LF"
        return "the interpreter or loader that it names is missing"
    if error.errno == errno.ENOEXEC:
        return f"{error.strerror}; it must be built for this system, or be a script whose first two bytes are #!"
    return str(error.strerror)


def _read_head(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(_HEAD_BYTES)


def _is_script(path: Path, *, is_clock_shared: bool) -> bool:
    head = _read_head(path)
    if b"\0" in head or path.suffix.lower() in _BATCH_SUFFIXES:
        return False
    if _PYTHON_SHEBANG.match(head):
        return True
    if not head.startswith(b"#!"):  # On the shared clock, a script with a syntax error must get its traceback.
        return is_clock_shared or _is_valid_python(path)
    # A file for `uv run` or `micropython` is valid Python, but so is many a short one for a shell or for Node.js. Each
    # clock can run only one kind of program, so take it for that.
    return is_clock_shared and _is_valid_python(path)


def _is_valid_python(path: Path) -> bool:
    try:
        with warnings.catch_warnings(action="ignore"):  # The script prints its own SyntaxWarnings.
            ast.parse(path.read_bytes())
    except SyntaxError:
        return False
    return True
