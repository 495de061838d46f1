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
        reports_image_ids: A container that has started has the digest of its module as its `imageID`.
        reports_ready_time: A pod's Ready condition has a `lastTransitionTime`. Only `--strict` imitates its absence.
        reports_system: A Node names its operating system, its architecture and its release.
        reports_storage: A Node's annotations describe the card or flash partition that holds its volumes.
        listed_modules: The size in bytes and the SHA-256 of each module in a Node's `status.images`, by name.
        type_changes: The fields of `boards.toml` that have other values, by board type.
    """

    runs_probes: bool = False
    manages_cpu: bool = False
    reports_image_ids: bool = False
    reports_ready_time: bool = False
    reports_system: bool = False
    reports_storage: bool = False
    listed_modules: Mapping[str, tuple[int, str]] = field(default_factory=dict)
    type_changes: Mapping[str, Mapping[str, str | int]] = field(default_factory=dict)


BASELINE_BOARDS = BoardRules()

# A board without PSRAM gives its pods a pool of 80Ki, and so reserves the rest of its memory.
BOARDS_0_1 = BoardRules(type_changes={"cardputer": {"reserved": "51Ki"}, "atoms3-lite": {"reserved": "51Ki"}})

# With 8Mi of PSRAM or more, a worker keeps 1Mi of it and a control plane 2Mi. The system has already taken 832Ki,
# and the stacks of the two threads that run pods take 136Ki.
_LARGE_PSRAM = {"reserved": "1992Ki", "control-plane-reserved": "1Mi"}

_MODULES_0_2 = {
    "driver-bme688": (7765, "45ca1064537a2988e20a0b71b563a26ab75f5b9865fb0c92ac07fc2993ae5c15"),
    "driver-button": (5067, "768741e8b97549c8c72f802026b1dd8b5f27c6f9c86451d81f6c18bdb5533162"),
    "driver-chip-temp": (3866, "88d9466db82c1f5879a776d785bf35ce7cc1c0f30075e90107a615c9cd640ab1"),
    "driver-miniscale": (5925, "52bce22dab2277ceada0771f01cf0ef581753ac4d165ef01105f43fa2054e848"),
    "driver-mosaico-camera": (5295, "1fb9e07a706cc9c4b8f250efa0dee00984a4ffe0504228c6cf6ed7dbfb49cd6f"),
    "driver-mosaico-interact": (6203, "339805a20a5f710acc77db7c9bc883bbec9b693b7f10168a2785b19d5a51c3c1"),
    "driver-rfid": (6625, "9efb59290be1fd5fce2ab9b5c733a51862cad5d708758778f11eca9a06127213"),
    "driver-switch": (5657, "92e41598dc2e56bf422ef202a3c321292a4ae3ef3a5b0120a4f6bb6cb07d0d2a"),
    "echo": (3394, "4b1532edf0767436f24f10a8e163b9a456cfbf63ce0d00fb8147f3a711a1182a"),
    "i2cscan": (4083, "29d08c555a4f10d51d123d1bd22d3b9fef583234f733e86194e4b409c6e62b1d"),
    "irremote": (6559, "2445974c295af6b81d4fd0fc7db712bdd7bd2101cc9515b485019662658cd97d"),
    "mosaico-verify": (4562, "6c7c8ed66445470cb34818e332e50446273e0e3e622660a38d18a203e7523199"),
    "rfid": (6179, "c2723fe522788e94177158b4ff89c336002e32bde36919087e51d4c12cfe2b64"),
    "room-monitor": (6605, "d9a2a8ef0eb606393316d124b010946354b3a06a3f2e3b059e98b5b792e960e7"),
    "tessera-api": (84131, "1a5dc30dac11f8a2504eb114bc6d0e38f2aca037e826f096b7dca40c61767709"),
    "tessera-db": (10526, "b7ac98ef4166cd8aaaff3cd7f66ce8cf83ab960c3e79cb8b41d297cf59b48a2f"),
    "tessera-hud": (3642, "ea29ad9f3ef274f3d4205862df6b2deb5a3386cf49ad2f89d001820e4dcc5900"),
    "tessera-web": (2319, "3bd52f07a317a8dd5c0134a065c5257018dc59cd7e5058e4dabe76a0fcf3fca5"),
    "webhook": (7013, "ce335f040ba8acca983dee7e3b0aa5a1861774ca60feaf343793fd88d6b6c939"),
}

# The sizes are from the "Memory budget" in kube32's `docs/hardware-spec.md`.
BOARDS_0_2 = BoardRules(
    runs_probes=True,
    manages_cpu=True,
    reports_image_ids=True,
    reports_ready_time=True,
    reports_system=True,
    reports_storage=True,
    listed_modules=_MODULES_0_2,
    type_changes={
        "cardputer": {"reserved": "51Ki"},
        "atoms3-lite": {"reserved": "51Ki", "rmt-tx": 3},  # Its LED takes a channel.
        "esp32": {"reserved": "216Ki"},
        "esp32-s3": {"reserved": "304Ki"},
        "esp32-c3": {"reserved": "264Ki"},  # This chip's pool has only 56Ki.
        "esp32-c6": {"reserved": "376Ki"},
        "generic": {"reserved": "136Ki"},  # for the stacks
        "s31-coreboard": _LARGE_PSRAM,
        "esp-mosaico": _LARGE_PSRAM,
        "atoms3r-cam": _LARGE_PSRAM,
        "esp32-s3-psram8": {"memory": "8Mi", "psram": "shared", **_LARGE_PSRAM},
    },
)
