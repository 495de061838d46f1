"""Define what a preview knows about a cluster."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.meta import get_namespace_and_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.warnings import Warnings
from kube32_sim.options import Firmware, get_firmware
from kube32_sim.options.profiles import ProfileChoice

if TYPE_CHECKING:
    from kube32_sim.kubelet.node_types import NodeType
    from kube32_sim.options.values import ConfigDocument


@dataclass(frozen=True, slots=True)
class ClusterState:
    """The API objects that a preview starts from.

    Attributes:
        board_types: The user-defined types from `--board-file`.
        objects: The other objects, by the key that `kinds.get_kind_key` returns.
        listed: The (kind key, namespace) pairs of which every object is present. "" means all namespaces.
        is_complete: Every kind is listed.
        is_live: The lists come from an API server, so none of them is partial, as that of an export may be.
        is_invented: The user gave only a count of nodes, which says nothing about the objects of a real cluster.
        server_profile: The system and scheduler of the simulator that the state was read from, if any.
        server_options: Its other settings as `ServeOptions` keywords.
        server_release: The `kube32Version` of a real kube32's API server, if it has one.
        serves_stateful_sets: That names no release, but the server's discovery lists StatefulSets.
    """

    nodes: Sequence[JsonObject]
    pods: Sequence[JsonObject]
    warnings: Warnings = field(default_factory=Warnings)
    board_types: Sequence[NodeType] = ()
    objects: Mapping[str, Sequence[JsonObject]] = field(default_factory=dict)
    listed: Collection[tuple[str, str]] = ()
    is_complete: bool = False
    is_live: bool = False
    is_invented: bool = False
    server_profile: ProfileChoice | None = None
    server_options: JsonObject = field(default_factory=dict)
    scheduler_config: ConfigDocument | None = None
    server_release: str | None = None
    serves_stateful_sets: bool = False

    @property
    def server_system(self) -> str | None:
        return self.server_profile.system if self.server_profile else None

    @property
    def is_strict(self) -> bool:
        return bool(self.server_options.get("strict"))

    @property
    def firmware(self) -> Firmware:
        return get_firmware(self.server_options.get("firmware"))

    def index_objects(self, kind: str) -> dict[tuple[str, str], JsonObject]:
        """Return the `objects` of a kind by namespace and name."""
        return {get_namespace_and_name(obj): obj for obj in self.objects.get(kind, ())}

    def has_listed(self, kind: str, namespace: str = "") -> bool:
        """Return whether an object of this kind that the state lacks is known not to exist."""
        return self.is_complete or (kind, "") in self.listed or (kind, namespace) in self.listed
