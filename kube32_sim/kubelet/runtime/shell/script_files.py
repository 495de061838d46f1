"""A container's files as one script sees them. A script that depends on an unknown file is abandoned."""

from __future__ import annotations

import errno
import logging
import posixpath
import random  # noqa: TID251 - each script has its own seeded generator
import re

from kube32_sim.kubelet.runtime.shell.commands import (
    PROGRAM_DIRECTORIES,
    PROGRAMS,
    SHELL_BUILTINS,
    SHELLS,
    describe_unknown_program,
)
from kube32_sim.kubelet.runtime.shell.execution import Execution, RefreshVolume
from kube32_sim.kubelet.runtime.shell.files import Node, create_error, is_within
from kube32_sim.storage.logs import Stream

log = logging.getLogger(__name__)

STAGED_INPUT = "/dev/.stdin"
RAW_OUTPUT = "/dev/.stdout"  # bashkit decodes other output as UTF-8
_STREAM_PATHS: dict[str, Stream] = {RAW_OUTPUT: "stdout", "/proc/1/fd/1": "stdout", "/proc/1/fd/2": "stderr"}
_DEVICES = frozenset({"/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", STAGED_INPUT, *_STREAM_PATHS})
_DEVICE_DIRECTORIES = ("/proc/1", "/proc/1/fd")
_DEVICE_BYTES = 1 << 20  # a device cannot be read in parts, so it has a fixed size
_KERNEL_PATH = re.compile(r"/(?:dev|proc|sys)/")
_INTERPRETER = re.compile(rb"#![ \t]*(?:\S*/env[ \t]+(?:-\S+[ \t]+)*)?(\S+)")
_INTERPRETER_OPTIONS = re.compile(rb"#![ \t]*(?:\S*/env[ \t]+-S[ \t]+)?\S*sh[ \t]+(-[eufx]+(?:o \w+)?)[ \t]*\n")
# Executing a file that starts like this calls one of bashkit's own utilities instead of our replacement.
_BYPASS = re.compile(rb"#!/bin/sh\n# bashkit builtin|#![^\n]{0,200}(awk|busybox)")


class ScriptFiles:
    """The file operations of one execution. They take normalized absolute paths, and raise OSError.

    bashkit also looks a path up before it creates it. A failed lookup therefore counts only if the path still does not
    exist when the script next prints, waits or exits.

    Attributes:
        executed_names: The base names of the files that the script runs as programs.
    """

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._files = execution.context.files
        self._search_path = {*PROGRAM_DIRECTORIES, *execution.context.variables["PATH"].split(":")}
        self._unknown_paths: dict[str, int] = {}  # with the number of lookups
        self._fresh_volumes: set[str] = set()
        self._random: random.Random | None = None
        self.staged_input = b""
        self.executed_names: set[str] = set()

    @property
    def random(self) -> random.Random:
        self._execution.repeatable = False
        self._random = self._random or random.Random(self._execution.seed)
        return self._random

    def check_lookups(self) -> None:
        """Abandon the script if it has looked for a file that a real container might have.

        An interactive script continues, and only records the path.
        """
        if not self._unknown_paths:
            return
        path = next(iter(self._unknown_paths))
        directory, name = posixpath.split(path)
        if self._execution.interactive:
            self._unknown_paths.clear()
            if directory not in self._search_path:  # The shell reports a missing program itself.
                self._execution.unknown_path = self._execution.unknown_path or path
        elif directory in self._search_path:
            self._execution.abandon(describe_unknown_program(name))
        elif path.startswith(("/dev/tcp", "/dev/udp")):
            self._execution.abandon("the sandbox has no network")
        else:
            self._execution.abandon(f"the sandbox does not know the contents of {path}")

    def expire_volumes(self) -> None:
        """Read ConfigMaps and Secrets again on their next use, because the script has waited."""
        self._fresh_volumes.clear()

    def find(self, path: str) -> Node | None:
        """Return the node at a path, or None, without counting the lookup."""
        self._refresh(path)
        try:
            return self._files.stat(path)
        except OSError:
            return None

    def stat(self, path: str) -> Node:
        if path in _DEVICES:
            return Node("file", 0o666, self._execution.time)
        if path in _DEVICE_DIRECTORIES:
            return Node("directory", 0o555, self._execution.time)
        self._refresh(path)
        try:
            node = self._files.stat(path)
        except FileNotFoundError:
            return self._stat_missing(path)
        # Whatever another script wrote, a container that is not run might have changed or removed.
        foreign = node.writer not in ("", self._execution.container_name)
        if foreign and not self._files.find_mount(path).volume.is_known():
            self._note_unknown(path)
        return node

    def read(self, path: str) -> bytes:
        if path in _DEVICES:
            return self._read_device(path)
        try:
            node = self.stat(path)
        finally:
            if path in self._unknown_paths:
                self.check_lookups()
        if node.kind != "file":
            raise create_error(errno.EISDIR if node.kind == "directory" else errno.ELOOP, path)
        if node.mode & 0o111:
            self._check_interpreter(path, node)
            # bashkit ignores the options in `#!/bin/sh -e`, so the script would continue after a failure.
            if posixpath.basename(path) in self.executed_names and (match := _INTERPRETER_OPTIONS.match(node.data)):
                return match[0] + b"set " + match[1] + b"; " + bytes(node.data[match.end() :])
        return bytes(node.data)

    def list(self, path: str) -> dict[str, Node]:
        self._refresh(path)
        self.stat(path)
        names = self._files.list(path)
        if not self._files.is_known(path):
            self._note_unknown(path)
            self.check_lookups()
        return {name: self._files.stat(posixpath.join(path, name)) for name in names}

    def write(self, path: str, data: bytes, *, append: bool = False, own_lookups: int = 1) -> None:
        """Write to a file. `own_lookups` is how often bashkit looks up the path as part of this operation."""
        if path in _STREAM_PATHS:
            to_log = path != RAW_OUTPUT and not self._execution.container_name
            self._execution.print(data, _STREAM_PATHS[path], to_log=to_log)
        elif path not in _DEVICES:
            if self._unknown_paths.get(path, 0) > own_lookups:  # The script has tested whether the file exists.
                self._execution.assumed_missing_path = path
            self._prepare_change(path)
            try:
                self._files.write(path, data, append=append, writer=self._execution.container_name)
            except OSError as error:
                self._check_space(error)
                raise

    def copy(self, source: str, target: str) -> None:
        is_new = target not in _DEVICES and self.find(target) is None
        self.write(target, self.read(source), own_lookups=3)  # bashkit's `cp` looks up its target three times.
        if is_new:
            self.chmod(target, self.stat(source).mode & 0o755)

    def make_directory(self, path: str, *, parents: bool) -> None:
        self._prepare_change(path)
        try:
            self._files.make_directory(path, parents=parents)
        except OSError as error:
            self._check_space(error)
            raise

    def remove(self, path: str, *, recursive: bool) -> None:
        self.stat(path)
        self._prepare_change(path)
        self._files.remove(path, recursive=recursive)

    def rename(self, source: str, target: str) -> None:
        self.stat(source)
        self._prepare_change(target)
        self._files.rename(source, target)

    def symlink(self, target: str, path: str) -> None:
        self._prepare_change(path)
        self._files.symlink(target, path)

    def chmod(self, path: str, mode: int) -> None:
        self.stat(path)
        self._prepare_change(path)
        self._files.chmod(path, mode)

    def report_recursion(self) -> None:
        """Stop the script, whose calls are nested too deeply. bashkit has no limit for script files."""
        self._execution.exceed_limit("recursion")

    def report_crash(self, error: Exception) -> None:
        """Handle a bug in another operation. An exception cannot pass through bashkit."""
        log.error("a file operation of a container's script failed", exc_info=error)
        self._execution.abandon(f"the sandbox failed: {error!r}")

    def _stat_missing(self, path: str) -> Node:
        directory, name = posixpath.split(path)
        if directory in PROGRAM_DIRECTORIES and name in PROGRAMS:
            program = "sh" if name in ("ash", "dash") else name
            return Node("file", 0o755, self._execution.time, bytearray(f'#!/bin/sh\nexec {program} "$@"\n'.encode()))
        # The shell searches PATH even for the programs that it has built in.
        searching = (directory in self._search_path or directory.endswith("bin")) and name in PROGRAMS | SHELL_BUILTINS
        if not searching and not self._files.is_known(path):
            self._note_unknown(path)
        raise create_error(errno.ENOENT, path)

    def _note_unknown(self, path: str) -> None:
        self._unknown_paths[path] = self._unknown_paths.get(path, 0) + 1
        if len(self._unknown_paths) > 100:
            self.check_lookups()

    def _prepare_change(self, path: str) -> None:
        if _KERNEL_PATH.match(path) and self.find(path) is None and self._files.find_mount(path).path == "/":
            self._note_unknown(path)
            self.check_lookups()
            raise create_error(errno.ENOENT, path)
        if self._execution.outcome is not None:
            raise create_error(errno.EINTR, path)
        self._execution.changed_files = True
        parent = posixpath.dirname(path)
        if self.find(parent) is None and not self._files.is_known(parent):
            self._files.make_directory(parent, parents=True)  # The image may have the directory.
        for unknown in tuple(self._unknown_paths):
            if is_within(path, unknown):
                del self._unknown_paths[unknown]

    def _check_space(self, error: OSError) -> None:
        if error.errno in (errno.ENOSPC, errno.ENAMETOOLONG) and not self._execution.interactive:
            self._execution.exceed_limit("file size")

    def _check_interpreter(self, path: str, node: Node) -> None:
        """Keep bashkit from running a Python program, for example, as a shell script."""
        match = _INTERPRETER.match(node.data)
        if match is None:
            return
        interpreter = posixpath.basename(match[1].decode(errors="replace"))
        if _BYPASS.match(node.data) or (interpreter not in SHELLS and not self._execution.interactive):
            self._execution.abandon(f"{path} is not a shell script")
            raise create_error(errno.EACCES, path)

    def _refresh(self, path: str) -> None:
        """Make a path show its contents at the script's time. Every operation on a real file calls this first."""
        self._execution.wait_for_clock()
        volume = self._files.find_mount(path).volume
        if volume.projected and volume.name not in self._fresh_volumes:
            self._fresh_volumes.add(volume.name)
            self._execution.repeatable = False
            self._execution.suspend(RefreshVolume(volume))

    def _read_device(self, path: str) -> bytes:
        if path == STAGED_INPUT:
            return self.staged_input
        if path == "/dev/zero":
            return bytes(_DEVICE_BYTES)
        return self.random.randbytes(_DEVICE_BYTES) if path.endswith("random") else b""
