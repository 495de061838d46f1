"""Run the kubelets of a server's nodes in its own process.

The kubelet of a Node that a user wrote, with the runs-as annotation, belongs to that Node's UID. A kubelet that a count
in `--nodes` asks for registers its own Node, and belongs to the name, as a real one does. It is removed only if its
Node is deleted while it is off, or is replaced by an annotated one or by that of another client.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextvars import Context, copy_context
from dataclasses import replace
from functools import partial

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import build_node_user
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.apis.core.node_state import get_node_type_name, get_runs_as, get_simulated_node_type, is_node_ready
from kube32_sim.apis.sim.annotations import RUNS_AS, TAKEN_OVER, get_node_fault
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.cluster.profile import Profile
from kube32_sim.kubelet.kubelet import StartMode
from kube32_sim.kubelet.node.heartbeats import LeaseRenewer
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.process import PROGRAM as KUBELET
from kube32_sim.kubelet.process import KubeletGroup
from kube32_sim.kubelet.retry import try_call
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.takeover.nodes import resolve_node_type
from kube32_sim.options import LINUX, ServeOptions
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject


class LocalKubelets:
    """The in-process kubelets for the counts in `--nodes`, and for the Nodes that have the runs-as annotation."""

    def __init__(
        self,
        options: ServeOptions,
        profile: Profile,
        store: Store,
        client: LocalClient,
        clock: Clock,
        ids: IdGenerator,
        runtime: ContainerRuntime,
    ) -> None:
        self._profile = profile
        self._store = store
        self._clock = clock
        self._kubelets = KubeletGroup(
            lambda name: client.with_identity(KUBELET, build_node_user(name), shared_results=True),
            clock,
            ids,
            heartbeat_config=options.heartbeat,
            rules=profile.kubelet,
            runtime=runtime,
        )
        self._counted = dict(options.boards)  # type names by node name
        self._control_plane = next((name for name, kind in self._counted.items() if kind != LINUX), None)
        self._records: set[str] = set()  # the keys of the store's private entries, which mark the removed nodes
        self._pending: dict[str, bool] = {}  # the nodes that may need a kubelet, and whether their old one must stop
        self._updating = asyncio.Lock()  # A node's old kubelet must have stopped before its new one starts.
        self._context = Context()  # the leader term's context; store callbacks run outside it
        self._tasks: set[asyncio.Task[None]] = set()
        self._unsubscribe: Callable[[], None] = lambda: None

    async def start(self) -> None:
        """Start the kubelets and wait for their first registration attempt. Rejected kubelets retry later."""
        self._context = copy_context()
        self._records = set(await self._store.read_private())
        self._unsubscribe = self._store.subscribe(self._on_event, [NODES])
        annotated = (stored.name for stored in self._store.list(NODES) if _read_runs_as(stored) is not None)
        self._pending = dict.fromkeys((*self._counted, *annotated), False)
        if self._pending:  # A cluster without nodes starts faster if it does not load the node types.
            await self._update()

    async def stop(self) -> None:
        self._unsubscribe()
        self._pending.clear()
        await cancel_and_wait(*self._tasks)
        await self._kubelets.stop()

    def find_lease(self, node_name: str) -> LeaseRenewer | None:
        """Return what renews a node's Lease, or None if its kubelet does not run in this process."""
        kubelet = self._kubelets.get(node_name)
        return None if kubelet is None else kubelet.lease

    def list_backoffs(self, pod: JsonObject) -> dict[str, float]:
        """Return when the back-offs of a pod's containers end. This is empty if its kubelet is not in this process."""
        kubelet = self._kubelets.get(pod["spec"].get("nodeName", ""))
        return {} if kubelet is None else kubelet.list_backoffs(pod)

    def _on_event(self, event: Event) -> None:
        name = event.stored.name
        has_kubelet = self._kubelets.get(name) is not None
        old, new = event.previous, None if event.type == "DELETED" else event.stored
        if old is not None and new is not None and old.uid == new.uid:
            if not has_kubelet and _read_runs_as(old) != _read_runs_as(new):
                self._request_update(name, stops_kubelet=False)
            elif has_kubelet and _is_taken_over(old) and not _is_taken_over(new):
                self._request_update(name, stops_kubelet=True)
        elif has_kubelet:
            if name not in self._counted or _ends_counted_node(old, new):
                self._request_update(name, stops_kubelet=True)
        elif name in self._counted or _read_runs_as(new) is not None:
            self._request_update(name, stops_kubelet=False)

    def _request_update(self, name: str, *, stops_kubelet: bool) -> None:
        if not self._pending:  # Otherwise, a task that will take this node is already waiting.
            task = self._context.run(self._clock.spawn, self._update(), "starting and stopping kubelets")
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        self._pending[name] = self._pending.get(name, False) or stops_kubelet

    async def _update(self) -> None:
        """Stop the kubelets of the pending nodes that are gone, and start those of the new ones."""
        async with self._updating:
            await self._store.wait_until_writable()  # A kubelet must find all of its imported pods.
            pending, self._pending = self._pending, {}
            for name in (name for name, stops_kubelet in pending.items() if stops_kubelet):
                await self._kubelets.remove(name)
                if name in self._counted:
                    await try_call(
                        self._clock, partial(self._record_removal, name), f"recording the removal of node {name}"
                    )
            await self._kubelets.add(self._iter_new_kubelets(pending))

    def _format_removal_key(self, name: str) -> str:
        # With the type in the key, a restart with another `--board` gives the name to a new board.
        return f"removed-node.{self._counted[name]}.{name}"

    async def _record_removal(self, name: str) -> None:
        key = self._format_removal_key(name)
        self._records.add(key)
        await self._store.get_or_create_private(key, lambda: b"true")

    def _iter_new_kubelets(self, names: Iterable[str]) -> Iterator[tuple[str, NodeType, StartMode]]:
        """Yield the name, type and start mode of each kubelet that one of the nodes needs and lacks."""
        node_types = self._profile.load_node_types()
        for name in (name for name in names if self._kubelets.get(name) is None):
            stored = self._store.get(NODES, name)
            if stored is not None and _read_runs_as(stored) is not None:
                node = stored.get_object()
                if node_type := resolve_node_type(node, node_types):
                    has_run = get_simulated_node_type(node) or is_node_ready(node) or not node_type.is_fully_specified
                    yield name, node_type, "adopt" if has_run else "boot"
            elif kind := self._counted.get(name):
                if stored is not None and not stored.summarize(get_simulated_node_type):
                    continue  # Another client has registered this name.
                # A snapshot can bring back the Node of a removed board.
                is_registered = stored is not None and stored.summarize(get_node_type_name) == kind
                if is_registered or self._format_removal_key(name) not in self._records:
                    yield name, replace(node_types[kind], control_plane=name == self._control_plane), "register"


def _ends_counted_node(old: StoredObject | None, new: StoredObject | None) -> bool:
    """Return whether the creation, deletion or replacement of a Node ends a kubelet that `--nodes` counts."""
    if _read_runs_as(old) is not None or _read_runs_as(new) is not None:
        return True
    if new is not None:
        return not new.summarize(get_simulated_node_type)
    return old is not None and get_node_fault(old.get_object()).silences_node


def _is_taken_over(stored: StoredObject) -> bool:
    """Return whether a Node's kubelet stands in for another one until that returns (see `snapshot.handback`)."""
    return TAKEN_OVER.encode() in stored.raw and TAKEN_OVER in get_annotations(stored.get_object())


def _read_runs_as(stored: StoredObject | None) -> str | None:
    # Search the JSON first, so that the heartbeats of other nodes are not decoded.
    return stored.summarize(get_runs_as) if stored is not None and RUNS_AS.encode() in stored.raw else None
