"""What the boards of a firmware do and have. `firmware.py` selects one `BoardRules` for each version of kube32."""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class BoardRules:
    """The rules of a board's kubelet and hardware. The defaults describe the baseline.

    Attributes:
        runs_probes: The kubelet runs the startup, readiness and liveness probes of a pod's first container.
        manages_cpu: The kubelet fails a pod whose CPU request does not fit, and a container's default CPU usage is
            that of an idle one, so that no autoscaler scales it up.
        details_pod_status: A container that has started has the digest of its module as its `imageID`, the Ready
            condition has a `lastTransitionTime`, and a deleted pod that a finalizer holds becomes Failed. Only
            `--strict` imitates the absence of that time.
        reports_system: A Node names its operating system, its architecture and its release.
        reports_hardware: A Node describes the card or flash partition that holds its volumes, and lists its free pins,
            its wiring and its built-in devices. Such a board also gives an ADC channel and its pin to the same pod, and
            ignores a request for 0 of a pin.
        has_module_stores: An image can say where its module is. `wasm://inline/NAME` is never the embedded module of
            that name, and `wasm://blob/NAME` is in the board's blob store. No simulated board has one.
        lists_modules: A Node's `status.images` has the size and the digest of each embedded module.
        type_changes: The fields of `boards.toml` that have other values, by board type.
    """

    runs_probes: bool = False
    manages_cpu: bool = False
    details_pod_status: bool = False
    reports_system: bool = False
    reports_hardware: bool = False
    has_module_stores: bool = False
    lists_modules: bool = False
    type_changes: Mapping[str, Mapping[str, object]] = field(default_factory=dict)


BASELINE_BOARDS = BoardRules()

# A board without PSRAM gives its pods a pool of 80Ki, and so reserves the rest of its memory.
BOARDS_0_1 = BoardRules(type_changes={"cardputer": {"reserved": "51Ki"}, "atoms3-lite": {"reserved": "51Ki"}})

# With 8Mi of PSRAM or more, a worker keeps 1Mi of it and a control plane 2Mi. The system has already taken 832Ki,
# and the stacks of the two threads that run pods take 136Ki.
_LARGE_PSRAM = {"reserved": "1992Ki", "control-plane-reserved": "1Mi"}

# The sizes are from the "Memory budget" in kube32's `docs/hardware-spec.md` and from its partition tables. The pins are
# from its `src/hal/` and `include/hal/chip_caps.hpp`, which keeps the boot button and the USB pins of every ESP32-S3.
BOARDS_0_2 = BoardRules(
    runs_probes=True,
    manages_cpu=True,
    details_pod_status=True,
    reports_system=True,
    reports_hardware=True,
    has_module_stores=True,
    lists_modules=True,
    type_changes={
        "cardputer": {"reserved": "51Ki"},
        "atoms3-lite": {"reserved": "51Ki", "rmt-tx": 3, "input-pins": []},  # Its LED takes a channel.
        "esp32": {"reserved": "216Ki"},
        "esp32-s3": {"reserved": "304Ki", "pins": ["1-18", 21, "35-42", "45-48"]},
        "esp32-c3": {"reserved": "264Ki", "flash": "64Ki"},  # This chip's pool has only 56Ki.
        "esp32-c6": {"reserved": "376Ki"},
        "generic": {"reserved": "136Ki"},  # for the stacks
        "s31-coreboard": _LARGE_PSRAM,
        "esp-mosaico": {"input-pins": [7], **_LARGE_PSRAM},
        "atoms3r-cam": {"input-pins": [], **_LARGE_PSRAM},
        "esp32-s3-psram8": {"memory": "8Mi", "psram": "shared", "pins": ["1-18", 21, "38-42", "45-48"], **_LARGE_PSRAM},
    },
)
