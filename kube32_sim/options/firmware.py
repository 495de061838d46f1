"""The versions of kube32 that `--firmware` selects. `docs/reference/profiles.md#firmware` compares them."""

from dataclasses import dataclass, field, replace

from kube32_sim.options.board import BASELINE_BOARDS, BOARDS_0_1, BOARDS_0_2, BoardRules
from kube32_sim.options.board_api import RELEASE_0_2_API, BoardApi
from kube32_sim.options.embedded_modules import (
    BASELINE_MODULES,
    RELEASE_0_1_MODULES,
    RELEASE_0_2_MODULES,
    EmbeddedModules,
)
from kube32_sim.options.scheduling import BASELINE_SCHEDULING, RELEASE_0_2_SCHEDULING, SchedulingRules
from kube32_sim.options.traits import KUBE32_TRAITS, Traits
from kube32_sim.options.workloads import RELEASE_0_2_WORKLOADS


@dataclass(frozen=True, slots=True, eq=False)
class Firmware:
    """The rules in which versions of kube32 differ. Sizes are in bytes.

    Attributes:
        name: The value of `--firmware`.
        version: The version that simulated boards report until they are updated.
        release: The `kube32Version` in `/version`, or None if there is none.
        traits: What its control plane has.
        scheduling: What its scheduler considers.
        api: What its API server offers.
        modules: Its embedded Wasm modules, by name.
        default_memory: What the scheduler counts for a pod that declares no memory.
        grace_period: The seconds that a deleted pod gets by default, or None if its spec decides.
        max_pods: The number of unfinished pods that a board accepts, or None if there is no limit.
        has_constant_memory: Allocatable memory and PSRAM do not depend on the pods, so the scheduler subtracts every
            unfinished pod. Boards publish their free memory in an annotation.
        sets_overhead: The server sets a new pod's `spec.overhead` to the memory that the Wasm runtime takes.
        uses_pod_port: Endpoints have the port on which a node serves all its pods. Only `--strict` imitates this.
        reports_condition_times: A Node's conditions have timestamps. Only `--strict` imitates their absence.
        board: What its boards do and have.
    """

    name: str
    version: str
    modules: EmbeddedModules
    default_memory: int
    release: str | None = None
    traits: Traits = KUBE32_TRAITS
    scheduling: SchedulingRules = BASELINE_SCHEDULING
    api: BoardApi = field(default_factory=BoardApi)
    grace_period: int | None = 30
    max_pods: int | None = None
    has_constant_memory: bool = False
    sets_overhead: bool = False
    uses_pod_port: bool = False
    reports_condition_times: bool = False
    board: BoardRules = BASELINE_BOARDS


BASELINE = Firmware("baseline", version="0.0.0", modules=BASELINE_MODULES, default_memory=16 * 1024)
"""kube32 before its first release. This is the default, and the firmware of files that do not name one."""

RELEASE_0_1 = Firmware(
    "0.1",
    version="0.1.0",
    release="0.1.0",
    modules=RELEASE_0_1_MODULES,
    default_memory=64 * 1024,
    max_pods=64,
    has_constant_memory=True,
    sets_overhead=True,
    uses_pod_port=True,
    reports_condition_times=True,
    board=BOARDS_0_1,
)

RELEASE_0_2 = replace(
    RELEASE_0_1,
    name="0.2",
    version="0.2.0",
    release="0.2.0",
    board=BOARDS_0_2,
    api=RELEASE_0_2_API,
    scheduling=RELEASE_0_2_SCHEDULING,
    modules=RELEASE_0_2_MODULES,
    grace_period=None,
    traits=replace(
        KUBE32_TRAITS,
        has_upstream_workloads=True,
        workloads=RELEASE_0_2_WORKLOADS,
        keeps_tied_pods=True,
        updates_lost_pods=True,
        evicts_for_any_taint=True,
    ),
)

FIRMWARES = {firmware.name: firmware for firmware in (BASELINE, RELEASE_0_1, RELEASE_0_2)}


def get_firmware(name: str | None) -> Firmware:
    """Return the firmware for a validated `--firmware` value, or the baseline if there is none."""
    return FIRMWARES[name] if name else BASELINE
