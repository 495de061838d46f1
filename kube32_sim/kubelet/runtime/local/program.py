"""Run one attempt of a container as a process on the host."""

import asyncio
import json
import os
import re
import signal
import socket
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Protocol
from urllib.parse import urlsplit

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.remote_command import ProcessStreams
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.hosts import parse_address
from kube32_sim.client.kubeconfig import Access, build_kubeconfig
from kube32_sim.kubelet.runtime.interface import START_ERROR, find_container
from kube32_sim.kubelet.runtime.local import view
from kube32_sim.kubelet.runtime.local.container_volumes import ContainerVolumes, LocalPodData, is_in_volume
from kube32_sim.kubelet.runtime.local.files import Workspace, join_inside
from kube32_sim.kubelet.runtime.local.helper.cleanup import ROOT_VARIABLE, remove_tree
from kube32_sim.kubelet.runtime.local.helper.supervisor import Launch
from kube32_sim.kubelet.runtime.local.host_network import HostNetwork, describe_port_user
from kube32_sim.kubelet.runtime.local.isolated_network import IsolatedNetwork
from kube32_sim.kubelet.runtime.local.probes import Prober, list_requests_to_node
from kube32_sim.kubelet.runtime.local.process import LaunchError, SupervisedProcess
from kube32_sim.kubelet.runtime.local.rules import LocalRule
from kube32_sim.kubelet.runtime.local.services import (
    LocalService,
    format_hosts_entries,
    format_problem,
)
from kube32_sim.kubelet.runtime.network_files import get_hostname
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.program import (
    MAX_TERMINATION_MESSAGE_LENGTH,
    START_ERROR_EXIT_CODE,
    ProgramExit,
    ProgramListener,
)
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.references import TOO_LARGE_MSG, expand_words
from kube32_sim.kubelet.runtime.unsimulated import Notice, format_message, is_task
from kube32_sim.storage.logs import LogChunk, Stream

# A local program gets this much real time to start up, before the cluster's clock may run faster again. A program whose
# ports may be taken must also survive this long to become ready, unless a probe decides that.
STARTUP_SECONDS = 5.0
LOST_PROCESS = "its process ended with the server that ran it"
_OUTPUT_TAIL_BYTES = 16 << 10  # how much of a failed program's output is searched for the cause
# The pod must not set these, because its values may belong to a real cluster on the user's network.
_IN_CLUSTER_VARIABLES = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT")


class Host(Protocol):
    """What the local programs of a cluster share. `manager.LocalPrograms` implements this."""

    access: Access
    host_network: HostNetwork
    namespace_obstacle: str

    def find_rule(self, pod: JsonObject, container: JsonObject) -> LocalRule | None: ...

    def register(self, program: LocalProgram) -> Workspace: ...

    def unregister(self, program: LocalProgram, ending: asyncio.Task[None]) -> None: ...

    async def wait_for_killed(self) -> None: ...

    def ensure_isolated_network(self, pod_uid: str) -> IsolatedNetwork: ...

    def list_services(self) -> list[LocalService]: ...

    async def connect(self, pod_uid: str, port: int) -> socket.socket: ...


class LocalProgram:
    """Implements `Program`. The cluster counts as busy while the process is being started or killed.

    Attributes:
        volumes: Set while the program is registered with its host.
    """

    def __init__(self, host: Host, owner: PodHandle, record: AttemptRecord, listener: ProgramListener) -> None:
        assert record.local_rule is not None
        self._host = host
        self._owner = owner
        self._record = record
        self._listener = listener
        self._rule = record.local_rule
        self._data = LocalPodData(owner)
        pod = owner.pod
        self._namespace: str = pod["metadata"]["namespace"]
        self._spec, self._kind = find_container(pod, record.attempt.name)
        self.is_meant_to_finish = self._kind in ("init", "ephemeral") or is_task(pod, self._spec, self._kind)
        self._startup_ends = RealClock().monotonic() + STARTUP_SECONDS
        self.pod_uid: str = pod["metadata"]["uid"]
        self.prober = Prober(self._spec, partial(host.connect, self.pod_uid))
        self.volumes: ContainerVolumes | None = None
        self._has_namespaces = not host.namespace_obstacle
        self._port_user = describe_port_user(pod, self._spec) if self._rule.network == "host" else None
        self._working_dir_in_volume = _find_working_dir_in_volume(self._rule, self._spec)
        self._has_secret_paths = False
        self._server = host.access.server  # the URL at which the program reaches the API server
        self._output_tail = b""
        self._hosts_entries: str | None = None
        self._readiness_timer: asyncio.TimerHandle | None = None
        self._directory: Path | None = None
        self._launching: asyncio.Task[None] | None = None
        self._process: SupervisedProcess | None = None
        self._early_signals: list[int] = []

    @property
    def needs_real_time(self) -> bool:
        """Whether deadlines on the clock affect the program: it is starting, unhealthy, stopping or meant to finish."""
        is_starting = RealClock().monotonic() < self._startup_ends or self._record.is_readiness_held
        is_stopping = self._record.sigterm_at is not None
        return self.is_meant_to_finish or is_starting or is_stopping or self.prober.is_awaited

    def start(self) -> None:
        if self._record.lacks_history:
            # The simulator has restarted, and the earlier process is gone. Do not rerun a program that is meant to
            # finish, such as a Job's or an init container's, because that would repeat its work.
            if self.is_meant_to_finish:
                self._listener.give_up(LOST_PROCESS)
                return
            self._warn(f"its program starts again, because {LOST_PROCESS}")
        self._report_limits()
        try:
            self._check_command()
            workspace = self._host.register(self)
            self.volumes = ContainerVolumes(
                self._owner, self._spec["name"], workspace, has_namespaces=self._has_namespaces
            )
            self.volumes.open(lambda spec: self._host.find_rule(self._owner.pod, spec) is not None)
            if self._rule.volumes == "check":
                is_intended = self._rule.sets_working_dir or self._working_dir_in_volume
                self.volumes.check_mount_paths(None if is_intended else self._rule.working_dir)
                self.volumes.check_device_paths(self._rule.working_dir)
        except (LaunchError, OSError) as error:
            self._fail_to_start(str(error))
            return
        self._launching = self._owner.clock.spawn(self._launch(workspace, self.volumes), "local program")

    def signal(self, number: int) -> None:
        if self._process is None:
            self._early_signals.append(number)
        else:
            self._process.send_signal(number)

    def kill(self) -> None:
        if self._launching is not None:
            self._launching.cancel()
        self.signal(signal.SIGKILL)
        if self._readiness_timer is not None:
            self._readiness_timer.cancel()
        if self.volumes is not None:
            self.volumes.close()
            self.volumes = None
            self._host.unregister(self, self._owner.clock.spawn(self._clean_up(), "end of a local program"))

    async def forward_input(self, streams: ProcessStreams, *, close: bool) -> None:
        streams.write_stderr(b"kube32-sim: input is not passed to a local program\n")

    def read_termination_message(self, max_bytes: int) -> str:
        """Return the end of the termination log. It is empty without namespaces, and once the attempt has ended."""
        if self._directory is None:
            return ""
        try:
            with open(self._directory / view.TERMINATION_LOG, "rb") as file:
                file.seek(max(0, os.fstat(file.fileno()).st_size - max_bytes))
                return file.read(max_bytes).decode(errors="replace")
        except OSError:
            return ""

    def update_services(self, services: Sequence[LocalService]) -> None:
        """Make the names of Services resolve, and report those of the pod's own Services that do not work."""
        if self._directory is None:
            return
        for local in services:
            if local.problem and any(backend.pod["metadata"]["uid"] == self.pod_uid for backend in local.backends):
                self._add_notice(f"Service {get_name(local.service)}", format_problem(local))
        api_address = str(parse_address(urlsplit(self._server).hostname or "") or "127.0.0.1")
        entries = format_hosts_entries(self._owner.pod, services if self._rule.network == "host" else (), api_address)
        if entries != self._hosts_entries:
            self._hosts_entries = entries
            try:
                view.write_hosts_file(self._directory / "hosts", entries)
            except OSError as error:
                self._warn(f"its {view.HOSTS_PATH} cannot be updated: {error}")

    def _report_limits(self) -> None:
        """Tell the user which probes are not sent, and which parts of its pod's view the program lacks."""
        self._owner.ports.report_probes(self._record)
        for subject in list_requests_to_node(self._owner.pod, self._spec):
            self._add_notice(
                f"host of the {subject}",
                f"its {subject} would not reach it on a real node, where a loopback address leads to the node itself",
                "remove `host`",
            )
        if get_nested(self._spec, "securityContext.readOnlyRootFilesystem"):
            self._add_notice("root filesystem", "readOnlyRootFilesystem is not enforced for a local program")
        # The view is what a program would see inside its pod, such as volumes at their mount paths. Many programs work
        # without it, so store the notice for `kube32-sim why` and pytest's report, but record no Event.
        key = (self._spec["name"], "view")
        if not self._has_namespaces:
            self._owner.record.notices[key] = view.format_missing_view(self._host.namespace_obstacle)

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
        if os.path.isabs(program):
            may_be_in_volume = self._has_namespaces and is_in_volume(self._spec, program)
        else:
            may_be_in_volume = "/" in program and bool(self._working_dir_in_volume) and not self._rule.command
        if "$(" not in program and not may_be_in_volume and view.find_program(self._rule, program) is None:
            problem = "no such file or directory" if "/" in program else "executable file not found in $PATH"
            raise LaunchError(f'exec: "{program}": {problem}')

    async def _launch(self, workspace: Workspace, volumes: ContainerVolumes) -> None:
        await self._host.wait_for_killed()  # An earlier attempt may still hold a port or a lock.
        try:
            self._directory = workspace.create_directory("container")
            launch = await self._prepare(self._directory, volumes)
            process = self._process = SupervisedProcess(self._directory, launch, self._write_output)
        except (LaunchError, OSError, ValueError) as error:
            # Python raises ValueError if a path contains a null character.
            self._fail_to_start(str(error))
            return
        if self._port_user is not None:
            self._host.host_network.users[process.pid] = self._port_user
        for number in self._early_signals:
            process.send_signal(number)
        await asyncio.wait([process.started])
        if process.start_error:
            self._fail_to_start(process.start_error)
            return
        process.ended.add_done_callback(partial(self._report_exit, launch))
        self.prober.start()
        if self._needs_probation():
            self._readiness_timer = asyncio.get_running_loop().call_later(STARTUP_SECONDS, self._allow_readiness)
        else:
            self._allow_readiness()

    def _needs_probation(self) -> bool:
        """Return whether the program must survive its startup before it can be ready.

        Without a probe, a container is ready as soon as it runs. If it then crashes on a port that another program has
        taken, its rollout has already reported success.
        """
        if self._port_user is None or self.is_meant_to_finish or {"startup", "readiness"} & {*self._record.sent_probes}:
            return False
        return self._host.host_network.may_clash(self._port_user)

    def _allow_readiness(self) -> None:
        self._record.is_readiness_held = False
        self._owner.wake()

    async def _prepare(self, directory: Path, volumes: ContainerVolumes) -> Launch:
        """Create the program's network and files, and return what the supervisor must run."""
        variables = await self._read_variables()
        network_holder = None
        if self._rule.network == "isolated":
            network = self._host.ensure_isolated_network(self.pod_uid)
            network_holder = await network.open()
            self._server = network.server
        access = replace(self._host.access, server=self._server, token=await self._read_token())
        for name in ("root", "home", "empty"):
            (directory / name).mkdir()
        (directory / view.TERMINATION_LOG).touch()
        self._write_kubeconfig(directory / "kubeconfig", access)
        mounts = await volumes.create_mounts(directory / "root", variables)
        if self._has_namespaces:
            self.update_services(self._host.list_services())
            server = urlsplit(access.server)
            variables.update(zip(_IN_CLUSTER_VARIABLES, (str(server.hostname), str(server.port)), strict=True))
            if token_mount := await volumes.create_token_mount(directory / "serviceaccount", access):
                mounts.append(token_mount)
        own_files = view.locate_own_files(directory, mounts) if self._has_namespaces else directory
        fixed = {
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": str(own_files / "home"),
            "KUBECONFIG": str(own_files / "kubeconfig"),
            ROOT_VARIABLE: str(own_files / "root"),
        }
        command = self._build_command({**variables, **self._rule.env})
        cwd = self._rule.working_dir
        if self._working_dir_in_volume:
            on_host = volumes.create_working_dir(mounts, self._working_dir_in_volume)
            cwd = self._working_dir_in_volume if self._has_namespaces else str(on_host)
        hostname = get_hostname(self._owner.pod)
        log = str(join_inside(Path("/"), self._spec.get("terminationMessagePath") or "/dev/termination-log"))
        files = view.describe_view(
            self._rule, command[0], directory, mounts, log, runs_in_volume=bool(self._working_dir_in_volume)
        )
        return Launch(
            command=command,
            cwd=cwd,
            hostname=hostname,
            env={"HOSTNAME": hostname, **variables, **fixed, **self._rule.env},
            view=files if self._has_namespaces else None,
            network=network_holder,
        )

    def _build_command(self, variables: Mapping[str, str]) -> list[str]:
        command = [*self._rule.command, *expand_words(self._list_manifest_words(), variables)]
        if self._working_dir_in_volume and self._rule.command and "/" in command[0]:
            # A rule's program, such as ./manager, is on the host even if it runs in a volume.
            command[0] = os.path.join(self._rule.working_dir, command[0])
        return command

    async def _read_variables(self) -> dict[str, str]:
        variables, is_complete, secret_names, is_too_large = await self._data.read_environment(self._spec)
        if is_too_large:
            raise LaunchError(TOO_LARGE_MSG)
        mounts = self._spec.get("volumeMounts") or ()
        program = [*self._rule.command, *self._list_manifest_words()][0]
        paths = " ".join([program, *(mount.get("subPathExpr") or "" for mount in mounts)])
        self._has_secret_paths = any(f"$({name})" in paths for name in secret_names)
        if unknown := [name for name, value in variables.items() if value is None]:
            raise LaunchError(f"the value of ${unknown[0]} is unknown; create the object that it refers to")
        if not is_complete:
            raise LaunchError("envFrom refers to a ConfigMap or Secret that does not exist")
        return {name: value or "" for name, value in variables.items() if name not in _IN_CLUSTER_VARIABLES}

    async def _read_token(self) -> str:
        token = await self._data.read_token({})
        if token is None:
            account = self._owner.pod["spec"].get("serviceAccountName") or "default"
            raise LaunchError(f'no token can be issued for the ServiceAccount "{account}"; check that it exists')
        return token

    def _write_kubeconfig(self, path: Path, access: Access) -> None:
        config = build_kubeconfig(access)
        config["contexts"][0]["context"]["namespace"] = self._namespace
        path.touch(0o600)
        path.write_text(json.dumps(config))

    def _write_output(self, data: bytes, stream: Stream) -> None:
        self._output_tail = (self._output_tail + data)[-_OUTPUT_TAIL_BYTES:]
        self._listener.write_log([LogChunk(data, self._owner.clock.now(), stream)])

    async def _clean_up(self) -> None:
        if self._process is not None:
            await self._process.ended
            self._host.host_network.users.pop(self._process.pid, None)
        if self._directory is not None:
            remove_tree(self._directory)

    def _warn(self, text: str) -> None:
        self._owner.notices.warn(format_message(self._spec["name"], text))

    def _add_notice(self, subject: str, text: str, advice: str = "") -> None:
        self._owner.notices.add(self._spec["name"], subject, Notice(text, advice))
        if self._owner.record.new_notices:
            self._owner.wake()

    def _report_exit(self, launch: Launch, ended: asyncio.Future[int]) -> None:
        code = ended.result()
        # A controller may parse the program's own message, so explain a failure only if the program has written none.
        message = self.read_termination_message(MAX_TERMINATION_MESSAGE_LENGTH)
        if code and not message and self._record.is_running and self._record.sigterm_at is None:
            output = self._output_tail.decode(errors="replace")
            if launch["view"] is not None:
                message = view.explain_hidden_file(launch["command"], launch["view"], output)
            if not message and self._port_user is not None:
                message = self._host.host_network.explain_failure(self._port_user, output)
        self._listener.report_exit(ProgramExit(code, self._owner.clock.now(), message=message))

    def _fail_to_start(self, reason: str) -> None:
        if self._has_secret_paths:
            # The reason may come from the system, which quotes the path that it could not use.
            reason = re.sub(r"""(?s)['"/].*""", "***", reason)
        message = f"failed to start the local program: {reason}"
        time = self._owner.clock.now() if self._record.lacks_history else self._record.attempt.started_at
        self._listener.report_exit(ProgramExit(START_ERROR_EXIT_CODE, time, START_ERROR, message))


def _find_working_dir_in_volume(rule: LocalRule, container: JsonObject) -> str:
    """Return the container's `workingDir` if the program runs there, or "" if it runs in the rule's directory.

    Outside of a volume, `workingDir` names a directory of the image, for which the rule's directory stands in.
    """
    path = str(join_inside(Path("/"), container.get("workingDir") or "/"))
    return path if not rule.sets_working_dir and is_in_volume(container, path) else ""
