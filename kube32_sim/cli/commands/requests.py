"""Call a simulator from a command, and convert failures to one-line errors."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.output.terminal import print_stderr
from kube32_sim.client import Client, UnreachableError
from kube32_sim.client.http import ForeignServerError, HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.options import CommandError

REQUEST_TIMEOUT = 60.0


def call_server[T](
    access: Access,
    call: Callable[[Client], Coroutine[Any, Any, T]],
    explain_error: Callable[[ApiError], str] = lambda error: "",
    *,
    timeout: float | None = REQUEST_TIMEOUT,
    foreign_server_message: str | None = None,
) -> T:
    """Run a coroutine function with an API client and return its result.

    Args:
        explain_error: Returns a command-specific message for an API error, or "" to use the server's message.
        timeout: Seconds to wait for each response, or None for no limit.
        foreign_server_message: Replaces the refusal to write to a real cluster, for a command that only asks.

    Raises:
        CommandError: The server is unreachable or returned an error.
    """

    async def run() -> T:
        async with HttpClient(access, timeout=timeout, warn=lambda text: print_stderr(f"Warning: {text}")) as client:
            return await call(client)

    try:
        return asyncio.run(run())
    except ForeignServerError as error:
        raise CommandError(foreign_server_message or str(error)) from error
    except UnreachableError as error:
        raise CommandError(f"cannot reach the simulator: {error}") from error
    except ApiError as error:
        raise CommandError(explain_error(error) or f"{access.server}: {error.message}") from error
