"""What the sessions of one container share."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from kube32_sim.shell.system.image import Image, User
from kube32_sim.shell.system.limits import Budget
from kube32_sim.shell.system.mounts import MountTable
from kube32_sim.shell.system.network import Network
from kube32_sim.shell.system.streams import Output
from kube32_sim.shell.system.volumes import Mount, Volume
from kube32_sim.shell.text import from_unicode

# In a real container, runc's threads have used up the first few IDs after 1, so the first child usually gets this one.
_FIRST_FREE_PID = 7


class Member(Protocol):
    """A session, as the other sessions of its container and its own processes see it."""

    pending_output: list[Output]

    def send_signal(self, number: int, pid: int | None = None) -> None: ...

    def list_pids(self, text: str) -> list[int]: ...

    def append_output(self, descriptor: int, data: bytes, time: float) -> None: ...

    def release_output(self, time: float) -> None: ...

    def kill(self) -> None: ...


class Container:
    """One run of a container: its files, user, variables and process IDs.

    A container needs no main session. Without one, process 1 is taken to be a command that is not simulated.
    """

    def __init__(
        self,
        budget: Budget,
        *,
        image: Image,
        user: User,
        mounts: Iterable[Mount],
        environment: Mapping[str, str],
        is_environment_complete: bool = False,
        unknown_variables: Iterable[str] = (),
        working_directory: str | None = "/",
        hostname: str | None = None,
        shares_process_namespace: bool = False,
        seed: str = "",
        public_text: Sequence[str] = (),
        network: Network | None = None,
    ) -> None:
        """Create a container.

        Args:
            mounts: Must include one at `/`, whose volume belongs to this container alone. Devices such as /dev/null
                are added to it, and so are the working directory and the mount points.
            environment: The variables of the image and the manifest.
            is_environment_complete: Other variables are certainly unset. Otherwise a script reads them as empty, and
                is not simulated if it then fails.
            unknown_variables: Variables that are set to an unknown value. A script that reads one is not simulated.
            working_directory: None if only the image knows it. Relative paths then lead into an unknown directory.
            hostname: None if unknown.
            shares_process_namespace: Process 1 is outside the container, so the main session has another ID.
            seed: Determines `$RANDOM`, `mktemp` and /dev/urandom.
            public_text: What messages may repeat even if a volume `holds_secrets`, such as the manifest's command.
            network: None if no request is simulated.
        """
        self.budget = budget
        self.image = image
        self.user = user
        self.working_directory = None if working_directory is None else from_unicode(working_directory)
        self.mounts = MountTable(mounts, self.working_directory)
        self.environment: dict[str, str | None] = dict.fromkeys(map(from_unicode, unknown_variables))
        self.environment.update((from_unicode(name), from_unicode(value)) for name, value in environment.items())
        self.is_environment_complete = is_environment_complete
        self.hostname = hostname
        self.shares_process_namespace = shares_process_namespace
        self.seed = seed
        self.network = network
        self._public_text = public_text
        self.started_sessions = 0
        self.next_pid = _FIRST_FREE_PID
        # The sessions that still have processes, in the order of their start. The dict serves as an ordered set.
        self.sessions: dict[Member, None] = {}
        self.pids: dict[int, Member] = {}

    @property
    def version(self) -> int:
        """A number that increases whenever a file in one of the container's volumes changes, or its network."""
        return sum(source.version for source in self._list_sources())

    def _list_sources(self) -> Iterable[Volume | Network]:
        return self.mounts.volumes if self.network is None else (*self.mounts.volumes, self.network)

    def iter_public_text(self) -> Iterator[str]:
        """Yield the texts that are certainly no Secret's value."""
        yield from map(from_unicode, self._public_text)
        yield from self.environment.keys()
        for volume in self.mounts.volumes:
            yield from (data.decode("latin-1") for data in volume.public_files)

    def has_assigned(self, pid: int) -> bool:
        """Return whether an ID other than 1 has been given to a process, which may have ended since."""
        return _FIRST_FREE_PID <= pid < self.next_pid

    def watch(self, watcher: Callable[[], None]) -> None:
        """Add a function to the `watchers` of all the container's volumes, and of its network."""
        for source in self._list_sources():
            source.watchers[watcher] = None

    def unwatch(self, watcher: Callable[[], None]) -> None:
        for source in self._list_sources():
            source.watchers.pop(watcher, None)

    def kill(self) -> None:
        """End all sessions with exit code 137. This also happens when process 1 exits."""
        for session in tuple(self.sessions):
            session.kill()
