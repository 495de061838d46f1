"""Implement `kube32-sim snapshot`, which saves and loads cluster state."""

import argparse
import asyncio
import sys
from contextlib import suppress

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.output.terminal import escape_unprintable, pluralize, print_stderr
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.cli.progress import show_percent_bar, show_progress_bar
from kube32_sim.client import SECRETS, Resource, UnreachableError
from kube32_sim.client.http import ForeignServerError, HttpClient
from kube32_sim.client.kubeconfig import Access, find_access
from kube32_sim.features.snapshot import files
from kube32_sim.features.snapshot.load import LoadOptions, LoadResult, load
from kube32_sim.features.snapshot.reader import SnapshotContents, read_snapshot
from kube32_sim.features.snapshot.save import MAX_ATTEMPTS, RevisionExpiredError, Snapshot, SnapshotSaver
from kube32_sim.options import CommandError


def run(parsed: argparse.Namespace) -> int:
    """Save or load a snapshot and return 0, or raise CommandError if the operation fails."""
    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    try:
        if parsed.action == "save":
            excluded = frozenset((SECRETS,)) if parsed.without_secrets else frozenset()
            saved = asyncio.run(_save(access, parsed.file, excluded, with_secrets=parsed.with_secrets))
            _report_saved(saved, parsed.file)
        else:
            objects = read_snapshot(parsed.files)
            options = LoadOptions(parsed.on_conflict.capitalize(), parsed.strict, parsed.leave_nodes, parsed.dry_run)
            loaded = asyncio.run(_load(access, objects, options))
            _report_loaded(loaded, options)
            _require_loaded_objects(loaded, objects, options)
    except ForeignServerError as error:
        raise CommandError(str(error)) from error
    except UnreachableError as error:
        raise CommandError(f"cannot reach the server: {error}") from error
    except ApiError as error:
        raise CommandError(_explain_error(access.server, parsed.action, error)) from error
    return 0


def _explain_error(server: str, action: str, error: ApiError) -> str:
    if error.code == 404 and action == "load":
        return f"{server} cannot load snapshots: it is not kube32-sim, or its version is too old"
    if error.code == 413:
        return f"{server}: an object exceeds the server's size limit: {error.message}"
    return f"{server}: {error.message}"


async def _save(access: Access, file: str, excluded: frozenset[Resource], *, with_secrets: bool) -> Snapshot:
    with files.open_writer(file) as writer:
        snapshot = await _read_cluster(access, excluded, with_secrets=with_secrets)
        writer.write(snapshot.header)
        for line in snapshot.lines:
            writer.write_json(line)
    return snapshot


async def _read_cluster(access: Access, excluded: frozenset[Resource], *, with_secrets: bool) -> Snapshot:
    async with HttpClient(access, timeout=None) as client:
        for _ in range(MAX_ATTEMPTS):
            with suppress(RevisionExpiredError), show_percent_bar("percent of all types") as progress:
                return await SnapshotSaver(client, excluded, with_secrets=with_secrets).read(progress)
    raise CommandError(f"{access.server} compacted its history during the save; try again when it is less busy")


async def _load(access: Access, objects: SnapshotContents, options: LoadOptions) -> LoadResult:
    for warning in objects.warnings:
        print_stderr(f"kube32-sim: {warning}")
    name = f"load-{IdGenerator().generate_suffix(10)}"
    async with HttpClient(access, timeout=None) as client:
        with show_progress_bar(len(objects.lines), "objects") as progress:
            return await load(client, name, objects, options, progress)


def _report_saved(saved: Snapshot, file: str) -> None:
    for warning in saved.left_out:
        print_stderr(f"kube32-sim: {warning}")
    if saved.hidden_secrets:
        print_stderr(
            f"kube32-sim: the values of Secrets are hidden in {pluralize(saved.hidden_secrets, 'object')}, "
            "because the server is not a simulator; to save them too, pass --with-secrets"
        )
    destination = "" if file == files.STDIO else f" in {file}"
    print_stderr(f"{pluralize(len(saved.lines), 'object')} as of {saved.header['spec']['time']} saved{destination}")


def _report_loaded(loaded: LoadResult, options: LoadOptions) -> None:
    for note in loaded.notes:
        print_stderr(f"kube32-sim: {note}")
    verb = "would be loaded" if options.dry_run else "loaded"
    replaced = f", {loaded.replaced} of them replacing existing objects" if loaded.replaced else ""
    if sys.stdout is not None:
        print(escape_unprintable(f"{pluralize(loaded.loaded, 'object')} {verb}{replaced}"))


def _require_loaded_objects(loaded: LoadResult, objects: SnapshotContents, options: LoadOptions) -> None:
    """Raise CommandError if a non-empty snapshot loaded no objects, unless the conflict policy is Skip."""
    if objects.lines and not loaded.loaded and options.on_conflict != "Skip":
        raise CommandError(f"no object in the snapshot can be loaded ({len(objects.lines)} skipped)")
