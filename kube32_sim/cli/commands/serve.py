"""Implement `kube32-sim serve`, which runs a cluster until the process is stopped."""

import argparse
import errno
import gc
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from kube32_sim.apimachinery.util.hosts import describe_socket_error
from kube32_sim.cli.arguments.serve import build_serve_options
from kube32_sim.cli.process import run_until_stopped
from kube32_sim.options import KUBECONFIG, CommandError, OptionError, ServeOptions
from kube32_sim.storage.gc_pause import pause_gc

_WSAEACCES = 10013  # Windows has reserved the port, or another program has bound it exclusively.
BIND_ERRNOS = (errno.EADDRINUSE, errno.EADDRNOTAVAIL, errno.EACCES, errno.EPERM, _WSAEACCES)
PORT_HINT = "; choose another port with --port N, or a free one with --port 0"


def run(parsed: argparse.Namespace) -> int:
    """Serve until stopped and return the exit code. Raises CommandError or OSError if startup fails."""
    _check_host_resolves(parsed.host)
    options = build_serve_options(parsed)
    run_server(replace(options, kubeconfig=options.kubeconfig or KUBECONFIG), port_hint=PORT_HINT)
    return 0


def run_server(options: ServeOptions, *, port_hint: str = "") -> None:
    """Run a cluster until SIGTERM or SIGINT. Raises CommandError, OptionError or OSError if startup fails.

    `port_hint` is appended to the error for a busy port.
    """

    async def serve_or_fail() -> None:
        with _collect_imports_once():
            # This takes most of the startup time, so it waits until signals are handled.
            from kube32_sim.cli.server import serve
            from kube32_sim.storage.interface import StoreError, StoreUnavailableError

        try:
            await serve(options)
        except (StoreError, StoreUnavailableError) as error:
            raise CommandError(str(error)) from error
        except OSError as error:
            if error.errno not in BIND_ERRNOS and not isinstance(error, socket.gaierror):
                raise
            reason = describe_socket_error(error)
            hint = port_hint if error.errno in (errno.EADDRINUSE, _WSAEACCES) else ""
            raise OSError(f"cannot listen on {options.host}:{options.port}: {reason}{hint}") from error

    run_until_stopped(serve_or_fail)


@contextmanager
def _collect_imports_once() -> Iterator[None]:
    """Let the garbage collector scan the imported modules only once, because they live as long as the process."""
    with pause_gc():
        yield
        gc.collect()
        gc.freeze()


def _check_host_resolves(host: str) -> None:
    """Reject an unresolvable --host early, before other checks produce a less helpful error."""
    try:
        socket.getaddrinfo(host, None)
    except (OSError, UnicodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "not a valid hostname"
        raise OptionError(f"--host: cannot resolve {host!r}: {reason}") from None
