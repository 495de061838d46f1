"""Test the event loop setup of clusters."""

import asyncio

import pytest

from kube32_sim.apimachinery.util.event_loops import _handle_loop_error


@pytest.mark.parametrize(
    ("error", "logged"),
    [("unable to perform operation on <TCPTransport>; the handler is closed", False), ("unexpected state", True)],
)
async def test_tls_errors_are_logged_unless_connection_was_already_closed(
    error: str, logged: bool, caplog: pytest.LogCaptureFixture
) -> None:
    context = {"message": "Fatal error on SSL protocol", "exception": RuntimeError(error)}
    _handle_loop_error(asyncio.get_running_loop(), context)
    assert (error in caplog.text) is logged
