"""Run one attempt of a container as a process on the host."""

from __future__ import annotations

import asyncio
import json
import os
import posixpath
import shutil
import signal
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Protocol

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.remote_command import ProcessStreams
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.client.kubeconfig import Access, build_kubeconfig
from kube32_sim.kubelet.runtime.interface import START_ERROR, find_container, find_volume, iter_containers
from kube32_sim.kubelet.runtime.local.files import Workspace, join_inside
from kube32_sim.kubelet.runtime.local.process import LaunchError, SupervisedProcess
from kube32_sim.kubelet.runtime.local.rules import LocalRule
from kube32_sim.kubelet.runtime.local.supervisor import remove_tree
from kube32_sim.kubelet.runtime.network_files import get_hostname
from kube32_sim.kubelet.runtime.pod_data import PodData, expand_references
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.program import START_ERROR_EXIT_CODE, ProgramExit, ProgramListener
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.scripts.projections import read_projection
from kube32_sim.kubelet.runtime.unsimulated import format_message, is_task

# Clients read a kubeconfig only once, and a test may advance the clock by years. The token still ends with its pod.
TOKEN_SECONDS = 1 << 32
STARTUP_SECONDS = 5.0  # real time that a server gets to start before the clock may run faster again
LOST_PROCESS = "its process ended with the server that ran it"
# With these, clients would try the cluster IP, which may belong to a real cluster on the user's network.
_IN_CLUSTER_VARIABLES = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT")


class Host(Protocol):
    """What the local programs of a cluster share. `manager.LocalPrograms` implements this."""

    access: Access

    def find_rule(self, pod: JsonObject, container: JsonObject) -> LocalRule | None: ...

    def register(self, program: LocalProgram) -> Workspace: ...

    def unregister(self, program: LocalProgram, ending: asyncio.Task[None]) -> None: ...

    async def wait_for_killed(self) -> None: ...


class LocalProgram:
    """Implements `Program`. The cluster counts as busy while the process is being started or killed."""

    def __init__(self, host: Host, owner: PodHandle, record: AttemptRecord, listener: ProgramListener) -> None:
        assert record.local_rule is not None
        self._host = host
        self._owner = owner
        self._record = record
        self._listener = listener
        self._rule = record.local_rule
        self._data = PodData(owner)
        pod = owner.pod
        self._namespace: str = pod["metadata"]["namespace"]
        self._spec, self._kind = find_container(pod, record.attempt.name)
        self._is_meant_to_finish = self._kind in ("init", "ephemeral") or is_task(pod, self._spec, self._kind)
        self._startup_ends = RealClock().monotonic() + STARTUP_SECONDS
        self._workspace: Workspace | None = None
        self._directory: Path | None = None
        self._launching: asyncio.Task[None] | None = None
        self._process: SupervisedProcess | None = None
        self._early_signals: list[int] = []
        self._projections: list[tuple[str, Path, set[Path]]] = []  # each volume's name, mount point and files

    @property
    def needs_real_time(self) -> bool:
        """Whether the program is starting, stopping or meant to finish, so that deadlines on the clock affect it."""
        is_starting = RealClock().monotonic() < self._startup_ends
        return self._is_meant_to_finish or is_starting or self._record.sigterm_at is not None

    def start(self) -> None:
        if self._record.lacks_history:
            if self._is_meant_to_finish:  # Starting it again would repeat its work.
                self._owner.record.has_lost_state = True
                self._listener.give_up(LOST_PROCESS)
                return
            self._warn(f"its program starts again, because {LOST_PROCESS}")
        try:
            self._check_command()
            self._workspace = self._host.register(self)
            volumes = self._open_volumes(self._workspace)
        except (LaunchError, OSError) as error:
            self._fail_to_start(str(error))
            return
        self._launching = self._owner.clock.spawn(self._launch(self._workspace, volumes), "local program")

    def signal(self, number: int) -> None:
        if self._process is None:
            self._early_signals.append(number)
        else:
            self._process.send_signal(number)

    def kill(self) -> None:
        if self._launching is not None:
            self._launching.cancel()
        self.signal(signal.SIGKILL)
        self._projections.clear()
        if self._workspace is not None:
            self._workspace = None
            self._host.unregister(self, self._owner.clock.spawn(self._clean_up(), "end of a local program"))

    async def forward_input(self, streams: ProcessStreams, *, close: bool) -> None:
        streams.write_stderr(b"kube32-sim: input is not passed to a local program\n")

    def mounts(self, namespace: str, name: str) -> bool:
        """Return whether the program has files from a ConfigMap or Secret with this name."""
        if namespace != self._namespace:
            return False
        pod = self._owner.pod
        return any(name in _list_source_names(find_volume(pod, volume)) for volume, _, _ in self._projections)

    async def update_projections(self) -> None:
        """Rewrite the files that come from ConfigMaps and Secrets. Like a kubelet, skip mounts with a `subPath`."""
        for name, mount_point, files in tuple(self._projections):
            pod = self._owner.pod
            projection = await read_projection(self._data, pod, find_volume(pod, name))
            if self._workspace is None or not projection.is_complete:
                continue
            try:
                written = self._workspace.write_projection(mount_point, projection.files)
                for path in files - written:
                    self._workspace.remove_file(path)
                files.update(written)
            except (LaunchError, OSError) as error:
                self._warn(f'its volume "{name}" cannot be updated: {error}')

    def _list_manifest_words(self) -> list[str]:
        """Return the words of the command line that come from the pod, and follow those of the rule."""
        own_command = () if self._rule.command else self._spec.get("command") or ()
        return [*own_command, *(self._spec.get("args") or ())]

    def _check_command(self) -> None:
        """Raise LaunchError now for the common mistakes, so that the container is never reported as running."""
        words = [*self._rule.command, *self._list_manifest_words()]
        if not words:
            raise LaunchError(
                "the container has no command, and the image's entrypoint is unknown; set the rule's command"
            )
        if not os.path.isdir(self._rule.working_dir):
            raise LaunchError(f'the working directory "{self._rule.working_dir}" does not exist')
        program = words[0]
        if "$(" in program:
            return
        if "/" in program and not os.path.exists(os.path.join(self._rule.working_dir, program)):
            raise LaunchError(f'exec: "{program}": no such file or directory')
        if "/" not in program and shutil.which(program, path=self._rule.env.get("PATH")) is None:
            raise LaunchError(f'exec: "{program}": executable file not found in $PATH')

    def _open_volumes(self, workspace: Workspace) -> dict[str, Path]:
        """Return the directory of each writable volume that the container mounts, by name."""
        pod = self._owner.pod
        volumes = {}
        for mount in self._spec.get("volumeMounts") or ():
            name = mount["name"]
            if location := self._owner.find_writable_volume(name):
                if not location.volume.is_known and not workspace.has_volume(location.volume):
                    self._warn(f'its volume "{name}" may lack files, because the contents are unknown')
                if mount.get("readOnly") or get_nested(find_volume(pod, name), "persistentVolumeClaim.readOnly"):
                    self._warn(f"it can write to {mount['mountPath']}, because readOnly is not enforced on the host")
                for writer in self._list_simulated_writers(name):
                    self._warn(f'it does not see what the simulated container {writer} writes to the volume "{name}"')
                volumes[name] = join_inside(workspace.open_volume(location.volume), location.sub_path)
        return volumes

    def _list_simulated_writers(self, volume: str) -> list[str]:
        """Return the containers that can write to a volume while this one runs, and are not local programs."""
        pod = self._owner.pod
        return [
            spec["name"]
            for spec, kind in iter_containers(pod)
            if (kind == "sidecar" or kind == self._kind == "container") and self._host.find_rule(pod, spec) is None
            if any(mount["name"] == volume and not mount.get("readOnly") for mount in spec.get("volumeMounts") or ())
        ]

    async def _launch(self, workspace: Workspace, volumes: Mapping[str, Path]) -> None:
        await self._host.wait_for_killed()  # An earlier attempt may still hold a port or a lock.
        try:
            self._directory = workspace.create_directory("container")
            launch_file = await self._prepare(workspace, self._directory, volumes)
            process = self._process = SupervisedProcess(
                workspace.path,
                launch_file,
                lambda data, stream: self._listener.write_log(data, stream, self._owner.clock.now()),
            )
        except (LaunchError, OSError, ValueError) as error:  # ValueError is a null character in a path.
            self._fail_to_start(str(error))
            return
        for number in self._early_signals:
            process.send_signal(number)
        await asyncio.wait([process.started])
        if process.start_error:
            self._fail_to_start(process.start_error)
        else:
            process.ended.add_done_callback(self._report_exit)

    async def _prepare(self, workspace: Workspace, directory: Path, volumes: Mapping[str, Path]) -> Path:
        """Create the program's files, and return the file that tells the supervisor what to run."""
        variables = await self._read_variables()
        root = directory / "root"
        home = directory / "home"
        kubeconfig = directory / "kubeconfig"
        root.mkdir()
        home.mkdir()
        kubeconfig.touch(0o600)
        kubeconfig.write_text(json.dumps(await self._build_kubeconfig()))
        mounts = [(join_inside(root, mount["mountPath"]), mount) for mount in self._spec.get("volumeMounts") or ()]
        for mount_point, mount in sorted(mounts, key=lambda pair: pair[0].parts):  # outer mounts first
            sub_path = mount.get("subPath") or expand_references(mount.get("subPathExpr") or "", variables)
            if mount["name"] in volumes:
                workspace.link(mount_point, join_inside(volumes[mount["name"]], sub_path))
            else:
                await self._project(workspace, mount["name"], mount_point, sub_path)
        fixed = {
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": str(home),
            "KUBECONFIG": str(kubeconfig),
            "KUBE32_SIM_ROOT": str(root),
        }
        words = self._list_manifest_words()
        launch = {
            "command": [*self._rule.command, *(expand_references(word, variables) for word in words)],
            "cwd": self._rule.working_dir,
            "env": {"HOSTNAME": get_hostname(self._owner.pod), **variables, **fixed, **self._rule.env},
        }
        launch_file = directory / "launch.json"
        launch_file.write_text(json.dumps(launch))
        return launch_file

    async def _read_variables(self) -> dict[str, str]:
        variables, is_complete = await self._data.read_environment(self._spec, with_services=False)
        if unknown := [name for name, value in variables.items() if value is None]:
            raise LaunchError(f"the value of ${unknown[0]} is unknown; create the object that it refers to")
        if not is_complete:
            raise LaunchError("envFrom refers to a ConfigMap or Secret that does not exist")
        return {name: value or "" for name, value in variables.items() if name not in _IN_CLUSTER_VARIABLES}

    async def _build_kubeconfig(self) -> JsonObject:
        token = await self._data.read_token({"expirationSeconds": TOKEN_SECONDS})
        if token is None:
            account = self._owner.pod["spec"].get("serviceAccountName") or "default"
            raise LaunchError(f'no token can be issued for the ServiceAccount "{account}"; check that it exists')
        config = build_kubeconfig(replace(self._host.access, token=token))
        config["contexts"][0]["context"]["namespace"] = self._namespace
        return config

    async def _project(self, workspace: Workspace, name: str, mount_point: Path, sub_path: str) -> None:
        pod = self._owner.pod
        projection = await read_projection(self._data, pod, find_volume(pod, name))
        if not projection.is_complete:
            self._warn(f'its volume "{name}" lacks files, because a source is missing or not simulated')
        files = workspace.write_projection(mount_point, projection.files, posixpath.normpath(sub_path))
        if not sub_path:
            self._projections.append((name, mount_point, files))

    async def _clean_up(self) -> None:
        if self._process is not None:
            await self._process.ended
        if self._directory is not None:
            remove_tree(self._directory)

    def _warn(self, text: str) -> None:
        self._owner.warn(format_message(self._spec["name"], text))

    def _report_exit(self, ended: asyncio.Future[int]) -> None:
        self._listener.report_exit(ProgramExit(ended.result(), self._owner.clock.now()))

    def _fail_to_start(self, reason: str) -> None:
        message = f"failed to start the local program: {reason}"
        time = self._owner.clock.now() if self._record.lacks_history else self._record.attempt.started_at
        self._listener.report_exit(ProgramExit(START_ERROR_EXIT_CODE, time, START_ERROR, message))


def _list_source_names(volume: JsonObject) -> list[str]:
    sources = get_nested(volume, "projected.sources") or [volume]
    references = [source.get("configMap") or source.get("secret") or {} for source in sources]
    return [reference.get("secretName") or reference.get("name", "") for reference in references]
