"""`kube32-sim fork`: branches of a running simulator."""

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
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.commands.requests import call_server
from kube32_sim.client import FORKS, Client
from kube32_sim.client.kubeconfig import (
    Access,
    KubeconfigError,
    absolute_path,
    find_access,
    read_server_url,
    write_kubeconfig,
)
from kube32_sim.options import KUBECONFIG, CommandError

ClientCall = Callable[[Client], Coroutine[None, None, JsonObject]]


def run(parsed: argparse.Namespace) -> int:
    """The exit code; CommandError where it cannot be done."""
    making = not (parsed.list or parsed.delete)
    if parsed.name and not making:
        parsed.error(f"NAME {parsed.name!r}: not together with {'--list' if parsed.list else '--delete'}")
    access = find_access(parsed.server, "" if making or parsed.server else parsed.kubeconfig, context=parsed.context)
    if parsed.list:
        forks = _request(access, _list)
        _print_result(forks, parsed.output, _format_forks(forks))
    elif parsed.delete:
        fork = _request(access, _delete_call(parsed.delete))
        _remove_kubeconfig(parsed.delete, access, fork)
        _print_result(fork, parsed.output, f"fork {fork['metadata']['name']} deleted")
    else:
        _create_fork(parsed, access)
    return 0


def _create_fork(parsed: argparse.Namespace, access: Access) -> None:
    if parsed.kubeconfig:
        _check_kubeconfig_path(Path(parsed.kubeconfig), access)
    made = _request(access, _create_call(parsed.name, parsed.port))
    own = fork_access(access, made)
    path = Path(parsed.kubeconfig) if parsed.kubeconfig else default_kubeconfig(made["metadata"]["name"])
    try:
        path = write_kubeconfig(path, own)
    except KubeconfigError:
        _request(access, _delete_call(made["metadata"]["name"]))  # nothing half done
        raise
    _print_result(made, parsed.output, _format_banner(made, access, own, path))


def default_kubeconfig(name: str) -> Path:
    return KUBECONFIG.with_name(f"{KUBECONFIG.name}-{name}").expanduser()


def fork_access(access: Access, fork: JsonObject) -> Access:
    """How a fork is called by who calls its original so: at the same host, at the port of its own."""
    there, told = urlsplit(access.server), urlsplit(fork["status"]["server"])
    host = f"[{there.hostname}]" if ":" in (there.hostname or "") else there.hostname
    return replace(access, server=f"{told.scheme}://{host}:{told.port}")


def _check_kubeconfig_path(path: Path, access: Access) -> None:
    """Before anything is forked: whoever uses the original goes on using that."""
    if read_server_url(path) == access.server:
        raise CommandError(
            f"--kubeconfig: {absolute_path(path)} is the one of the simulator that is to be forked; name another file"
        )


def _remove_kubeconfig(name: str, access: Access, fork: JsonObject) -> None:
    """The one that was made for it, unless it has become another's."""
    path = default_kubeconfig(name)
    try:
        if read_server_url(path) == fork_access(access, fork).server:
            path.unlink()
    except (KubeconfigError, OSError):
        pass  # then it is none of ours


def _request(access: Access, work: ClientCall) -> JsonObject:
    return call_server(access, work, lambda error: _explain_error(access.server, error), timeout=None)


def _explain_error(server: str, error: ApiError) -> str:
    if error.code == 404 and not (error.details or {}).get("name"):
        return f"{server} cannot be forked: it is no simulator, or one of an older version"
    return ""


def _create_call(name: str, port: int) -> ClientCall:
    async def work(client: Client) -> JsonObject:
        metadata = {"name": name} if name else {"generateName": "fork-"}
        body = {"apiVersion": API_VERSION, "kind": "Fork", "metadata": metadata, "spec": {"port": port}}
        return await client.create(FORKS, "", body)

    return work


def _delete_call(name: str) -> ClientCall:
    async def work(client: Client) -> JsonObject:
        there = await client.get(FORKS, "", name)
        await client.delete(FORKS, "", name)
        return there

    return work


async def _list(client: Client) -> JsonObject:
    found = await client.list(FORKS)
    metadata = {"resourceVersion": found.resource_version}
    return {"apiVersion": API_VERSION, "kind": "ForkList", "metadata": metadata, "items": found.items}


def _format_banner(fork: JsonObject, access: Access, own: Access, path: Path) -> str:
    program = os.environ.get(PROGRAM_ENV_VAR) or "kube32-sim"
    name, status = fork["metadata"]["name"], fork["status"]
    return "\n".join(
        [
            f"fork {name} of {access.server}, as of {status['forkedAt']}, is serving on {own.server}",
            f"Use it:  export KUBECONFIG={path}  and then  kubectl get nodes",
            f"Its clock stands still until it is moved:  {program} clock advance 10s",
        ]
    )


def _format_forks(forks: JsonObject) -> str:
    rows = [("NAME", "SERVER", "REVISION", "FORKED")]
    for fork in forks["items"]:
        status = fork["status"]
        rows.append((fork["metadata"]["name"], status["server"], status["revision"], status["forkedAt"]))
    return "\n".join(format_table(rows)) if len(rows) > 1 else "there are no forks"


def _print_result(obj: JsonObject, output: str, text: str) -> None:
    write_stdout(format_document(obj, output) if output else f"{text}\n")
