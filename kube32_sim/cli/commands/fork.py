"""Implement `kube32-sim fork`, which creates, lists and deletes copies of a running simulator."""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable, Coroutine
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import format_table
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.cli.arguments import PROGRAM_ENV_VAR
from kube32_sim.cli.banner import format_kubectl_hint
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.commands.requests import call_server
from kube32_sim.client import FORKS, Client
from kube32_sim.client.kubeconfig import (
    Access,
    KubeconfigError,
    find_access,
    read_server_url,
    to_absolute_path,
    write_kubeconfig,
)
from kube32_sim.options import KUBECONFIG, CommandError

ClientCall = Callable[[Client], Coroutine[None, None, JsonObject]]


def run(parsed: argparse.Namespace) -> int:
    """Create, list or delete a fork, and return the exit code."""
    creating = not (parsed.list or parsed.delete)
    if parsed.name and not creating:
        parsed.error(f"a new fork name ({parsed.name!r}) cannot be used with {'--list' if parsed.list else '--delete'}")
    access = find_access(parsed.server, "" if creating or parsed.server else parsed.kubeconfig, context=parsed.context)
    if parsed.list:
        forks = _request(access, _list_forks)
        _print_result(forks, parsed.output, _format_forks(forks))
    elif parsed.delete:
        fork = _request(access, _build_delete_call(parsed.delete))
        _remove_kubeconfig(parsed.delete, access, fork)
        _print_result(fork, parsed.output, f"fork {fork['metadata']['name']} deleted")
    else:
        _create_fork(parsed, access)
    return 0


def _create_fork(parsed: argparse.Namespace, access: Access) -> None:
    if parsed.kubeconfig:
        _check_kubeconfig_path(Path(parsed.kubeconfig), access)
    fork = _request(access, _build_create_call(parsed.name, parsed.port))
    child_access = _build_fork_access(access, fork)
    path = Path(parsed.kubeconfig) if parsed.kubeconfig else get_default_kubeconfig_path(fork["metadata"]["name"])
    try:
        path = write_kubeconfig(path, child_access)
    except KubeconfigError:
        _request(access, _build_delete_call(fork["metadata"]["name"]))  # roll back
        raise
    _print_result(fork, parsed.output, _format_banner(fork, access, child_access, path))


def get_default_kubeconfig_path(name: str) -> Path:
    return KUBECONFIG.with_name(f"{KUBECONFIG.name}-{name}").expanduser()


def _build_fork_access(access: Access, fork: JsonObject) -> Access:
    """Return the connection settings for a fork: its parent's host and credentials with the fork's port."""
    parent_url = urlsplit(access.server)
    fork_url = urlsplit(fork["status"]["server"])
    host = f"[{parent_url.hostname}]" if ":" in (parent_url.hostname or "") else parent_url.hostname
    return replace(access, server=f"{fork_url.scheme}://{host}:{fork_url.port}")


def _check_kubeconfig_path(path: Path, access: Access) -> None:
    """Reject a path that would overwrite the parent simulator's kubeconfig."""
    if read_server_url(path) == access.server:
        raise CommandError(
            f"--kubeconfig: {to_absolute_path(path)} belongs to the simulator being forked; specify another file"
        )


def _remove_kubeconfig(name: str, access: Access, fork: JsonObject) -> None:
    """Delete a fork's default kubeconfig, unless it now points to another server."""
    path = get_default_kubeconfig_path(name)
    try:
        if read_server_url(path) == _build_fork_access(access, fork).server:
            path.unlink()
    except (KubeconfigError, OSError):
        pass  # not a file that this command wrote


def _request(access: Access, call: ClientCall) -> JsonObject:
    return call_server(access, call, lambda error: _explain_error(access.server, error), timeout=None)


def _explain_error(server: str, error: ApiError) -> str:
    if error.code == 404 and not (error.details or {}).get("name"):
        return f"{server} cannot be forked: it is not kube32-sim, or its version is too old"
    return ""


def _build_create_call(name: str, port: int) -> ClientCall:
    async def call(client: Client) -> JsonObject:
        metadata = {"name": name} if name else {"generateName": "fork-"}
        body = {"apiVersion": API_VERSION, "kind": "Fork", "metadata": metadata, "spec": {"port": port}}
        return await client.create(FORKS, "", body)

    return call


def _build_delete_call(name: str) -> ClientCall:
    async def call(client: Client) -> JsonObject:
        fork = await client.get(FORKS, "", name)
        await client.delete(FORKS, "", name)
        return fork

    return call


async def _list_forks(client: Client) -> JsonObject:
    forks = await client.list(FORKS)
    metadata = {"resourceVersion": forks.resource_version}
    return {"apiVersion": API_VERSION, "kind": "ForkList", "metadata": metadata, "items": forks.items}


def _format_banner(fork: JsonObject, access: Access, child_access: Access, path: Path) -> str:
    program = os.environ.get(PROGRAM_ENV_VAR) or "kube32-sim"
    name = fork["metadata"]["name"]
    status = fork["status"]
    return "\n".join(
        [
            f"fork {name} of {access.server}, as of {status['forkedAt']}, is serving on {child_access.server}",
            f"kubectl: {format_kubectl_hint(path)}",
            f"The clock is virtual. To advance it, run:  {program} clock advance 10s",
        ]
    )


def _format_forks(forks: JsonObject) -> str:
    rows = [("NAME", "SERVER", "REVISION", "FORKED")]
    for fork in forks["items"]:
        status = fork["status"]
        rows.append((fork["metadata"]["name"], status["server"], status["revision"], status["forkedAt"]))
    return "\n".join(format_table(rows)) if len(rows) > 1 else "No forks found"


def _print_result(obj: JsonObject, output: str, text: str) -> None:
    write_stdout(format_document(obj, output) if output else f"{text}\n")
