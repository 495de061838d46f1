"""Implement `kube32-sim serve`, which runs a cluster until the process is stopped."""

from __future__ import annotations

import argparse
import errno
import os
import socket

from kube32_sim.apimachinery.types import Work
from kube32_sim.cli.arguments.serve import build_serve_options
from kube32_sim.options import CommandError, OptionError

BIND_ERRNOS = (errno.EADDRINUSE, errno.EADDRNOTAVAIL, errno.EACCES, errno.EPERM)
PORT_HINT = "; choose another port with --port N, or a free one with --port 0"


def run(parsed: argparse.Namespace) -> int:
    """Serve until stopped and return the exit code. Raises CommandError or OSError if startup fails."""
    run_server = _build_server_runner(parsed)
    from kube32_sim.cli.process import run_until_stopped

    run_until_stopped(run_server)
    return 0


def _build_server_runner(parsed: argparse.Namespace) -> Work:
    _check_host_resolves(parsed.host)
    options = build_serve_options(parsed)

    async def run_server() -> None:
        from kube32_sim.cli.server import serve
        from kube32_sim.storage.interface import StoreError, StoreUnavailableError

        try:
            await serve(options)
        except (StoreError, StoreUnavailableError) as error:
            raise CommandError(str(error)) from error
        except OSError as error:
            if error.errno not in BIND_ERRNOS and not isinstance(error, socket.gaierror):
                raise
            reason = error.strerror if isinstance(error, socket.gaierror) else os.strerror(error.errno or 0)
            hint = PORT_HINT if error.errno == errno.EADDRINUSE else ""
            raise OSError(f"cannot listen on {options.host}:{options.port}: {reason}{hint}") from error

    return run_server


def _check_host_resolves(host: str) -> None:
    """Reject an unresolvable --host early, before other checks produce a less helpful error."""
    try:
        socket.getaddrinfo(host, None)
    except (OSError, UnicodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "not a valid hostname"
        raise OptionError(f"--host: cannot resolve {host!r}: {reason}") from None
