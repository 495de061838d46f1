"""Mount a file system that is written in Python into bashkit, through bashkit's stable C interface.

bashkit's own file systems cannot report which paths a script looks for, and that decides whether a script depends on
the image. The structures mirror `bashkit::interop::fs`, version 1.
"""

from __future__ import annotations

import ctypes
import errno
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ctypes import POINTER, Structure, c_bool, c_int64, c_size_t, c_uint8, c_uint32, c_uint64, c_void_p
from typing import Any

from kube32_sim.kubelet.runtime.shell.files import Node, normalize_path
from kube32_sim.kubelet.runtime.shell.script_files import ScriptFiles


class _Bytes(Structure):
    _fields_ = (("pointer", c_void_p), ("length", c_size_t))


class _Error(Structure):
    _fields_ = (("kind", c_uint32), ("message", _Bytes))


class _Metadata(Structure):
    _fields_ = (
        ("kind", c_uint8),
        ("reserved", c_uint8 * 7),
        ("size", c_uint64),
        ("mode", c_uint32),
        ("modified_seconds", c_int64),
        ("modified_nanoseconds", c_uint32),
        ("created_seconds", c_int64),
        ("created_nanoseconds", c_uint32),
    )


class _DirectoryEntry(Structure):
    _fields_ = (("name", _Bytes), ("metadata", _Metadata))


class _Handle(Structure):
    _fields_ = (
        ("version", c_uint32),
        ("reserved", c_uint32),
        ("instance", c_void_p),
        ("retain", c_void_p),
        ("release", c_void_p),
        ("functions", c_void_p),
    )


MAX_STACK_BYTES = 3 << 20

_CAPSULE_NAME = b"bashkit.FileSystem.v1"
_NODE_KINDS = {"file": 0, "directory": 1, "symlink": 2}
_ERROR_KINDS = {
    errno.ENOENT: 1,
    errno.EEXIST: 2,
    errno.EACCES: 3,
    errno.EISDIR: 5,
    errno.ENOTDIR: 6,
    errno.ENOTEMPTY: 7,
}


class _Instance:
    """A mounted file system, and the memory of its latest result, which bashkit copies before its next call."""

    def __init__(self, files: ScriptFiles) -> None:
        self.files = files
        self.buffers: list[object] = []
        self.stack_starts: dict[int, int] = {}  # by thread

    def lend(self, data: bytes) -> _Bytes:
        self.buffers.append(data)
        return _Bytes(ctypes.cast(ctypes.c_char_p(data), c_void_p), len(data))


_INSTANCES: dict[int, _Instance] = {}


def _copy_bytes(value: _Bytes) -> bytes:
    return ctypes.string_at(value.pointer, value.length) if value.length else b""


def _decode_path(value: _Bytes) -> str:
    return normalize_path(_copy_bytes(value).decode())


def _describe(node: Node) -> _Metadata:
    seconds = int(node.modified)
    return _Metadata(
        kind=_NODE_KINDS[node.kind],
        size=len(node.data),
        mode=node.mode,
        modified_seconds=seconds,
        created_seconds=seconds,
    )


def _export(operation: Callable[..., None], *argument_types: Any) -> Any:
    """Return a C function that takes an instance, the given arguments and a place for an error."""

    def call(key: int, *arguments: Any) -> int:
        instance = _INSTANCES.get(key)
        if instance is None:
            return 1
        instance.buffers.clear()
        # The place for the error is on bashkit's stack, so its address shows how deeply the script has recursed.
        address = ctypes.addressof(arguments[-1].contents)
        if abs(instance.stack_starts.setdefault(threading.get_ident(), address) - address) > MAX_STACK_BYTES:
            instance.files.report_recursion()
            return 1
        try:
            operation(instance, *arguments[:-1])
        except OSError as error:
            message = instance.lend((error.strerror or "").encode())
            arguments[-1][0] = _Error(_ERROR_KINDS.get(error.errno or 0, 0), message)
            return 1
        except Exception as error:
            instance.files.report_crash(error)
            return 1
        return 0

    return ctypes.CFUNCTYPE(c_uint32, c_void_p, *argument_types, POINTER(_Error))(call)


def _read(instance: _Instance, path: _Bytes, result: Any) -> None:
    result[0] = instance.lend(instance.files.read(_decode_path(path)))


def _write(instance: _Instance, path: _Bytes, data: _Bytes) -> None:
    instance.files.write(_decode_path(path), _copy_bytes(data))


def _append(instance: _Instance, path: _Bytes, data: _Bytes) -> None:
    instance.files.write(_decode_path(path), _copy_bytes(data), append=True)


def _make_directory(instance: _Instance, path: _Bytes, parents: bool) -> None:
    instance.files.make_directory(_decode_path(path), parents=parents)


def _remove(instance: _Instance, path: _Bytes, recursive: bool) -> None:
    instance.files.remove(_decode_path(path), recursive=recursive)


def _stat(instance: _Instance, path: _Bytes, result: Any) -> None:
    result[0] = _describe(instance.files.stat(_decode_path(path)))


def _list(instance: _Instance, path: _Bytes, result: Any) -> None:
    nodes = instance.files.list(_decode_path(path))
    entries = (_DirectoryEntry * len(nodes))()
    for index, (name, node) in enumerate(nodes.items()):
        entries[index] = _DirectoryEntry(instance.lend(name.encode()), _describe(node))
    instance.buffers.append(entries)
    result[0] = _Bytes(ctypes.addressof(entries), len(nodes))


def _exists(instance: _Instance, path: _Bytes, result: Any) -> None:
    try:
        instance.files.stat(_decode_path(path))
    except (FileNotFoundError, NotADirectoryError):
        result[0] = False
    else:
        result[0] = True


def _rename(instance: _Instance, source: _Bytes, target: _Bytes) -> None:
    instance.files.rename(_decode_path(source), _decode_path(target))


def _copy(instance: _Instance, source: _Bytes, target: _Bytes) -> None:
    instance.files.copy(_decode_path(source), _decode_path(target))


def _symlink(instance: _Instance, target: _Bytes, path: _Bytes) -> None:
    instance.files.symlink(_copy_bytes(target).decode(), _decode_path(path))


def _read_link(instance: _Instance, path: _Bytes, result: Any) -> None:
    node = instance.files.stat(_decode_path(path))
    if node.kind != "symlink":
        raise OSError(errno.EINVAL, "Invalid argument")
    result[0] = instance.lend(bytes(node.data))


def _chmod(instance: _Instance, path: _Bytes, mode: int) -> None:
    instance.files.chmod(_decode_path(path), mode)


# Python owns all memory, so there is nothing to retain or free. bashkit may call these functions while Python shuts
# down, so they must not be Python code: any C function without effects will do.
_DO_NOTHING = ctypes.cast(ctypes.pythonapi.Py_IsInitialized, c_void_p)
_CALLBACKS = (
    _export(_read, _Bytes, POINTER(_Bytes)),
    _export(_write, _Bytes, _Bytes),
    _export(_append, _Bytes, _Bytes),
    _export(_make_directory, _Bytes, c_bool),
    _export(_remove, _Bytes, c_bool),
    _export(_stat, _Bytes, POINTER(_Metadata)),
    _export(_list, _Bytes, POINTER(_Bytes)),
    _export(_exists, _Bytes, POINTER(c_bool)),
    _export(_rename, _Bytes, _Bytes),
    _export(_copy, _Bytes, _Bytes),
    _export(_symlink, _Bytes, _Bytes),
    _export(_read_link, _Bytes, POINTER(_Bytes)),
    _export(_chmod, _Bytes, c_uint32),
)
_FUNCTIONS = (c_void_p * 15)(*(ctypes.cast(callback, c_void_p) for callback in _CALLBACKS), _DO_NOTHING, _DO_NOTHING)
_create_capsule = ctypes.PYFUNCTYPE(ctypes.py_object, c_void_p, ctypes.c_char_p, c_void_p)(
    ("PyCapsule_New", ctypes.pythonapi)
)


@contextmanager
def export_files(files: ScriptFiles) -> Iterator[object]:
    """Provide a capsule for `bashkit.FileSystem.from_capsule`. After the block, every operation on it fails."""
    instance = _Instance(files)
    handle = _Handle(
        version=1,
        instance=id(instance),
        retain=_DO_NOTHING,
        release=_DO_NOTHING,
        functions=ctypes.addressof(_FUNCTIONS),
    )
    _INSTANCES[id(instance)] = instance
    try:
        yield _create_capsule(ctypes.addressof(handle), _CAPSULE_NAME, None)
    finally:
        del _INSTANCES[id(instance)]
