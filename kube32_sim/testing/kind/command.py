"""The program that stands in for `kind`. It runs as a script, and imports only the standard library to start fast."""

from __future__ import annotations

import argparse
import json
import os
import socket
import sys
from pathlib import Path
from typing import NoReturn

FLAGS_BY_COMMAND = {
    "create cluster": ("--name", "--kubeconfig", "--wait", "--image", "--config", "--retain"),
    "delete cluster": ("--name", "--kubeconfig"),
    "get clusters": (),
    "get nodes": ("--name", "--all-clusters"),
    "get kubeconfig": ("--name",),
    "export kubeconfig": ("--name", "--kubeconfig"),
    "export logs": ("--name",),
    "load docker-image": ("--name", "--nodes"),
    "load image-archive": ("--name", "--nodes"),
    "version": (),
}
_MAX_CONFIG_BYTES = 16 << 20
_SHORT_FLAGS = {"--name": ["-n"], "--all-clusters": ["-A"]}
_SWITCHES = ("--retain", "--all-clusters")


class KindError(Exception):
    """A reason for which the command exits with 1."""


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise KindError(message)


def _to_absolute_path(path: str) -> str:
    """Return an absolute path. Unlike `os.path.abspath`, keep `..`, which may follow a symbolic link."""
    # A path such as `missing/../config` seems to name a new file, but writing it would replace the existing `config`.
    resolved = os.path.realpath(path)
    if os.path.exists(resolved) and not os.path.exists(path):
        return resolved
    return str(Path(path).absolute())


def parse_request(arguments: list[str]) -> argparse.Namespace:
    """Parse a command line, and add what the server needs from this process's environment, directory and input."""
    parser = _Parser(add_help=False, allow_abbrev=False)
    parser.add_argument("--quiet", "-q", action="store_true")
    parser.add_argument("--verbosity", "-v", type=int)
    request, words = parser.parse_known_args(arguments)
    request.command = "version" if words == ["--version"] else " ".join(words[:2])
    if request.command not in FLAGS_BY_COMMAND:
        raise KindError(f'"kind {request.command}" is not simulated; the commands are: {", ".join(FLAGS_BY_COMMAND)}')

    for flag in FLAGS_BY_COMMAND[request.command]:
        parser.add_argument(flag, *_SHORT_FLAGS.get(flag, []), action="store_true" if flag in _SWITCHES else "store")
    if words[0] == "load":
        parser.add_argument("images", nargs="+")
    elif request.command == "export logs":
        parser.add_argument("directory", nargs="?", type=_to_absolute_path)
    parser.set_defaults(name=os.environ.get("KIND_CLUSTER_NAME"), kubeconfig=None, config=None)
    if unknown := parser.parse_known_intermixed_args(words[2:], request)[1]:
        raise KindError(f'"{unknown[0]}" is not simulated for "kind {request.command}"')

    paths = [request.kubeconfig] if request.kubeconfig else os.environ.get("KUBECONFIG", "").split(os.pathsep)
    request.kubeconfigs = [_to_absolute_path(path) for path in paths if path] or [os.path.expanduser("~/.kube/config")]
    request.config = _read_config(request.config).hex() if request.config else None
    return request


def _read_config(path: str) -> bytes:
    """Read the file of `--config`. The pytest process decodes it, because that needs a library."""
    with sys.stdin.buffer if path == "-" else open(path, "rb") as stream:
        data = stream.read(_MAX_CONFIG_BYTES + 1)
    if len(data) > _MAX_CONFIG_BYTES:
        raise KindError(f"--config: the content is larger than the limit of {_MAX_CONFIG_BYTES >> 20} MiB")
    return data


def main(socket_path: str, *arguments: str) -> None:
    """Send a command to the pytest process, and print its reply. Like kind, exit with 1 after any error."""
    try:
        request = parse_request(list(arguments))
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(socket_path)
            connection.sendall(json.dumps(vars(request)).encode() + b"\n")
            output, notice, error = json.load(connection.makefile())
    except (KindError, OSError, ValueError) as problem:
        sys.exit(f"ERROR: {problem}")
    if output:
        print(output)
    if notice and not request.quiet:
        print(notice, file=sys.stderr)
    sys.exit(f"ERROR: {error}" if error else 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
