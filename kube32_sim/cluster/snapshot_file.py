"""Read the file of `--snapshot`, choose a profile and a firmware for it, and import it into a new cluster."""

import hashlib
import logging
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import NamedTuple

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.boards.releases import detect_from_nodes
from kube32_sim.features.preview.scheduling.profiles import detect_profile
from kube32_sim.features.preview.source.decoding import NODE, decode_existing
from kube32_sim.features.snapshot.importer.conflicts import ConflictPolicy
from kube32_sim.features.snapshot.importer.resource import SnapshotResource
from kube32_sim.features.snapshot.load import LoadOptions, build_import_spec, format_problems, list_gaps, list_problems
from kube32_sim.features.snapshot.reader import SnapshotContents, read_snapshot
from kube32_sim.options import FIRMWARES, CommandError, OptionError, ServeOptions
from kube32_sim.options.profiles import choose_profile
from kube32_sim.storage.gc_pause import pause_gc

log = logging.getLogger(__name__)


class _Choice(NamedTuple):
    """The value of an option that a file shows, and the evidence for it."""

    value: str
    reason: str


@dataclass(frozen=True, kw_only=True)
class SnapshotFile:
    """A snapshot or an export, and what it shows about its cluster.

    Attributes:
        spec: The fields with which `snapshot load` would import it.
        is_resumed: An earlier start was interrupted, and may have stored some of the objects.
    """

    path: str
    contents: SnapshotContents
    spec: JsonObject
    profile: _Choice | None
    firmware: _Choice | None
    is_resumed: bool = False

    def compute_digest(self) -> str:
        digest = hashlib.sha256()
        for line in self.contents.lines:
            digest.update(line)
        return digest.hexdigest()

    def complete_options(self, options: ServeOptions) -> ServeOptions:
        """Return the options of a cluster that has only the file's nodes, and log those that the file has decided."""
        options = replace(options, nodes=0)
        if self.profile and not options.profile:
            options = self._apply_profile(options, self.profile)
        if self.firmware and not options.firmware and options.traits.has_firmware:
            log.info("using --firmware %s because %s", *self.firmware)
            options = replace(options, firmware=self.firmware.value)
        return options

    def _apply_profile(self, options: ServeOptions, profile: _Choice) -> ServeOptions:
        if options.firmware and profile.value == "kubernetes":
            return options  # The user has asked for boards.
        saved_scheduler = self.spec.get("scheduler") if not options.scheduler_config else None
        choice = choose_profile(profile.value, options.scheduler_profile or saved_scheduler)
        log.info("using --profile %s because %s", choice.name, profile.reason)
        scheduler = choice.scheduler if choice.overrides_scheduler else options.scheduler_profile
        return replace(options, profile=choice.name, scheduler_profile=scheduler)

    def _choose_conflict_policy(self, options: ServeOptions) -> ConflictPolicy:
        if options.leader_election_enabled:
            return ConflictPolicy.SKIP  # Replicas that start together all load the file.
        return ConflictPolicy.REPLACE if self.is_resumed else ConflictPolicy.FAIL

    async def load(self, resource: SnapshotResource, options: ServeOptions, *, is_quiet: bool) -> None:
        """Import the objects into a new cluster, and log what the user should know. Raise OptionError on failure."""
        spec = self.spec | {"onConflict": self._choose_conflict_policy(options)}
        try:
            staged = await resource.stage(self.contents.lines, spec)
            result = await resource.import_staged(staged, spec, dry_run=False)
        except ApiError as error:
            message = format_problems(list_problems(error, self.contents) or [error.message])
            raise _build_error(self.path, message) from None
        if not result.loaded and spec["onConflict"] == ConflictPolicy.FAIL:
            raise _build_error(self.path, "; ".join([*staged.notes, "no object can be loaded"]))
        if is_quiet:
            return
        log.info("loaded %s from %s", pluralize(result.loaded, "object"), self.path)
        for note in (*self.contents.warnings, *list_gaps(self.contents)):
            log.warning("%s", note)
        for note in result.notes:
            log.log(logging.WARNING if staged.has_losses and note in staged.notes else logging.INFO, "%s", note)


def read_snapshot_file(path: str) -> SnapshotFile:
    """Read a file. Raise OptionError if it is not a snapshot or an export."""
    try:
        with pause_gc():
            contents = read_snapshot([path])
            spec = build_import_spec(contents, LoadOptions())
            choices = _read_saved_choices(spec) if contents.profile else _detect_choices(_list_nodes(contents))
    except CommandError as error:
        raise _build_error(path, str(error)) from None
    return SnapshotFile(path=path, contents=contents, spec=spec, profile=choices[0], firmware=choices[1])


def _build_error(path: str, message: str) -> OptionError:
    return OptionError(f"--snapshot {message}" if message.startswith(path) else f"--snapshot {path}: {message}")


def _read_saved_choices(spec: JsonObject) -> tuple[_Choice, _Choice | None]:
    choose_profile(spec["profile"], spec.get("scheduler"))  # This rejects the names of a later version.
    profile = _Choice(spec["profile"], "the snapshot was saved with that profile")
    name = spec.get("firmware")
    if name is not None and name not in tuple(FIRMWARES):
        raise CommandError(f"the snapshot has the unknown firmware {name!r}; upgrade kube32-sim")
    return profile, _Choice(name, "the snapshot was saved with that firmware") if name else None


def _detect_choices(nodes: list[JsonObject]) -> tuple[_Choice | None, _Choice | None]:
    if not nodes:
        return None, None
    detection = detect_from_nodes(nodes)
    firmware = _Choice(detection.firmware.name, detection.reason) if detection else None
    return _Choice(*detect_profile(nodes)), firmware


def _list_nodes(contents: SnapshotContents) -> list[JsonObject]:
    """Return the valid Nodes. The import reports the others, with all further problems."""
    nodes = []
    for line, source in zip(contents.lines, contents.sources, strict=True):
        if b'"Node"' in line:
            with suppress(CommandError):
                (manifest,) = SnapshotContents([line], [source]).parse_manifests()
                if (manifest.api_version, manifest.kind) == ("v1", "Node"):
                    nodes.append(decode_existing(manifest, NODE))
    return nodes
