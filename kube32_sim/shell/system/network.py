"""What a container's clients can know about the cluster's network. No packet is sent."""

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

CLIENTS = ("curl", "nc", "nslookup", "wget")


class Response(NamedTuple):
    """An HTTP response. `head` has the status line, the headers and the empty line after them."""

    status: int
    head: bytes
    body: bytes


class Destination(NamedTuple):
    """Where a name or an address in the cluster leads.

    Attributes:
        name: The fully qualified name.
        addresses: Empty if the name does not resolve.
        problem: Which Service a connection needs and why it fails, or None if it succeeds.
        response: None if it is unknown.
        is_misaddressed: The problem is that no Service has the name, or that the Service or its pod lacks the port.
        assumption: What a successful connection takes for granted, as a clause that can follow "assumes that".
        turns: Pods that answer differently take turns, so that the results repeat after at most this many requests.
        reverse_names: For a lookup, the name of each address.
    """

    name: str
    addresses: tuple[str, ...]
    problem: str | None = None
    response: Response | None = None
    is_misaddressed: bool = False
    assumption: str | None = None
    turns: int = 1
    reverse_names: tuple[str, ...] = ()


class Network(Protocol):
    """The cluster's Services, as one container sees them.

    Attributes:
        nameserver: The address of the cluster's DNS server.
        version: Increases whenever an earlier result of `find` may have changed. `watchers` are then called.
    """

    nameserver: str
    version: int
    watchers: dict[Callable[[], None], None]

    @property
    def searches(self) -> Sequence[str] | None:
        """The domains that the container's resolver appends to a name, or None if it asks another server."""

    @property
    def advance_end(self) -> float:
        """The Unix time to which the clock is being advanced. It is not in the future if no advance is in progress."""

    def find_volume_update(self, after: float) -> float:
        """Return the first Unix time after `after` at which a volume shows a change that is known now, or infinity."""

    def watch_advance(self) -> None:
        """Count it as a change if the clock stops short of `advance_end`."""

    def find(self, host: str, port: int | None, path: str | None) -> Destination | None:
        """Resolve a host, connect to a TCP port if there is one, and request a path if there is one.

        Return None if the host may be outside the cluster.
        """
