"""Find the kubeconfigs in `~/.kube`, and read the addresses in a kubeconfig.

This code runs in the middle of tests that mock functions such as `os.path.isfile`. It must neither call nor believe
those mocks, so it imports file functions by name, and avoids those that call others, as `realpath` does.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from io import FileIO
from os import listdir, stat
from os.path import join
from stat import S_ISDIR, S_ISREG

type FileVersion = tuple[int, int, int, int]  # the device, the inode, the size and the time of the last change
type _Field = tuple[str, str]  # "server" or "proxy-url", and its URL

_FOLDER_LEVELS = 2  # eksctl writes to ~/.kube/eksctl/clusters.
_CACHES = frozenset(("cache", "http-cache"))
_GENERATED_STARTS = (b"apiVersion: v1\nclusters:\n", b"apiVersion: v1\nkind: Config\nclusters:\n")  # kubectl's and ours
# A user without a kubeconfig needs none of these patterns, so `re` compiles them on first use.
_KUBECTL_URL = rb"(?m)^    (server|proxy-url): (\w+://[!-~]+)$"
_URL_KEY = rb"(?:server|proxy-url)\W*?:"
_MAX_QUICK_BYTES = 1 << 20


class KubeDirectory:
    """A directory such as `~/.kube`, with two levels of its folders, except for kubectl's caches.

    Each new connection lists the files again. A folder may hold thousands that have nothing to do with clusters, such
    as a Git checkout, so those that it has at the first listing are left out.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._unrelated_names: dict[str, set[str]] = {}  # by folder
        self._has_listed = False

    def list_files(self) -> list[str]:
        """Return the paths that may be kubeconfigs."""
        if not self._has_listed:  # A run without isolation never gets here, and so opens none of the user's files.
            self._has_listed = True
            for folder, name in list(self._walk(self._path, _FOLDER_LEVELS)):
                if folder != self._path and _is_unrelated(join(folder, name)):
                    self._unrelated_names.setdefault(folder, set()).add(name)
        return [join(folder, name) for folder, name in self._walk(self._path, _FOLDER_LEVELS)]

    def _walk(self, folder: str, levels: int) -> Iterator[tuple[str, str]]:
        """Yield the folder and the name of each file."""
        try:
            names = set(listdir(folder))
        except OSError:
            return
        for name in names.difference(self._unrelated_names.get(folder, ())):
            if not (levels and _is_folder(path := join(folder, name))):
                yield folder, name
            elif name not in _CACHES:
                yield from self._walk(path, levels - 1)


def _is_folder(path: str) -> bool:
    try:
        return S_ISDIR(stat(path).st_mode)
    except OSError:
        return False


def _is_unrelated(path: str) -> bool:
    """Return whether a path has something other than a kubeconfig. An empty file may be waiting for one."""
    with suppress(OSError):
        if version := identify_file(path):
            start = _read_start(path, version)
            return bool(start.strip()) and not _may_be_kubeconfig(start)
    return _is_folder(path)


def identify_file(path: str) -> FileVersion | None:
    """Return a value that all paths of a file share until it changes, or None if there is no regular file."""
    try:
        status = stat(path)
    except OSError, ValueError:
        return None
    return (status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns) if S_ISREG(status.st_mode) else None


def read_urls(path: str) -> list[str]:
    """Return the URLs that lead to a kubeconfig's clusters, or nothing if it is missing or unreadable.

    This leaves out a plain HTTP proxy. It may serve other hosts too, and the guard can read where each request goes.
    """
    return [url for key, url in _read_fields(path) if key == "server" or not url.lower().startswith("http://")]


def read_proxy_urls(path: str) -> list[str]:
    return [url for key, url in _read_fields(path) if key == "proxy-url"]


def _read_fields(path: str) -> list[_Field]:
    with suppress(OSError):
        # Reading a pipe could block, and would take its content from the code under test.
        if version := identify_file(path):
            return _scan_fields(path, version)
    return []


def _read_start(path: str, version: FileVersion) -> bytes:
    _, _, size, _ = version
    with FileIO(path) as file:  # Allocating the maximum for each of many small files would be slow.
        return (file.readall() if size < _MAX_QUICK_BYTES else file.read(_MAX_QUICK_BYTES)) or b""


def _may_be_kubeconfig(start: bytes) -> bool:
    text = start.replace(b"\0", b"")  # This turns UTF-16 into ASCII.
    is_whole = len(start) < _MAX_QUICK_BYTES
    # In a longer file, the other lists may come first.
    return b"clusters" in text or (not is_whole and (b"users" in text or b"contexts" in text))


@cache
def _scan_fields(path: str, version: FileVersion) -> list[_Field]:
    """Read a kubeconfig. The cache holds the result for each `version`.

    Every pytest run reads the user's files, and loading a YAML parser would take longer than all else that we add to
    it. So do without one for a file that is no kubeconfig, or has each URL as kubectl writes it.
    """
    start = _read_start(path, version)
    if not _may_be_kubeconfig(start):
        return []
    if len(start) < _MAX_QUICK_BYTES and start.startswith(_GENERATED_STARTS):
        fields = re.findall(_KUBECTL_URL, start)
        if len(fields) == len(re.findall(_URL_KEY, start)):
            return [(key.decode(), url.decode()) for key, url in fields]
    return _parse_fields(path)


def _parse_fields(path: str) -> list[_Field]:
    from kube32_sim.apimachinery.inputs.documents import parse_documents
    from kube32_sim.apimachinery.inputs.text import decode_stream

    fields = []
    # Invalid YAML and every unexpected shape only end the search, and one bad entry does not hide the others.
    with FileIO(path) as file, suppress(Exception):
        for entry in next(parse_documents(decode_stream(file))).value["clusters"]:
            with suppress(Exception):
                fields += [(key, entry["cluster"].get(key)) for key in ("server", "proxy-url")]
    return [(key, url) for key, url in fields if isinstance(url, str)]
