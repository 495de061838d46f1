"""The Wasm modules that each version of kube32 has built in, as in `wasm://embedded/echo`.

The figures were measured on kube32's host simulator, by bisection: `overhead` and `stack` from the `spec.overhead` of
new pods, and `least_memory` from the smallest memory limit with which a module starts as it does with plenty.
"""

from collections.abc import Mapping
from typing import NamedTuple


class EmbeddedModule(NamedTuple):
    """What a module needs on a board. Sizes are in bytes.

    Attributes:
        overhead: The memory for its compiled code and the interpreter's structures.
        stack: The stack for its deepest chain of calls. It gets no more than this unless a pod asks for it.
        least_memory: The linear memory without which it fails to start. It may need more to do its work.
        has_entry_point: It runs once and ends. Any other module has only callbacks, and never ends.
        has_handler: It answers requests, and so can pass a probe.
        size: The length of its file. Like `digest`, it is known only for a version whose Nodes list their modules.
        digest: The SHA-256 of that file.
    """

    overhead: int
    stack: int
    least_memory: int
    has_entry_point: bool = False
    has_handler: bool = True
    size: int | None = None
    digest: str | None = None


EmbeddedModules = Mapping[str, EmbeddedModule]

BASELINE_MODULES: EmbeddedModules = {
    "echo": EmbeddedModule(overhead=10544, stack=512, least_memory=8351),
    "i2cscan": EmbeddedModule(overhead=13184, stack=496, least_memory=4193, has_entry_point=True, has_handler=False),
    "irremote": EmbeddedModule(overhead=20096, stack=1344, least_memory=4097),
    "tessera-api": EmbeddedModule(overhead=258232, stack=4464, least_memory=1310720),
    "tessera-db": EmbeddedModule(overhead=32896, stack=1952, least_memory=1824),
    "tessera-hud": EmbeddedModule(overhead=12592, stack=1072, least_memory=415, has_handler=False),
    "tessera-web": EmbeddedModule(overhead=7920, stack=1024, least_memory=749),
    # The real baseline has no drivers. Ours has those of 0.1.0, because it also has Devices.
    "driver-bme688": EmbeddedModule(overhead=23864, stack=2304, least_memory=1821),
    "driver-button": EmbeddedModule(overhead=15456, stack=1808, least_memory=1613),
    "driver-chip-temp": EmbeddedModule(overhead=11728, stack=1392, least_memory=1440),
    "driver-miniscale": EmbeddedModule(overhead=18152, stack=1936, least_memory=1712),
    "driver-rfid": EmbeddedModule(overhead=21264, stack=1920, least_memory=1483),
    "driver-switch": EmbeddedModule(overhead=17448, stack=1984, least_memory=1597),
}
"""The baseline sets no overhead, so those figures are from 0.1.0, which has the same files."""

RELEASE_0_1_MODULES: EmbeddedModules = {
    **BASELINE_MODULES,
    "rfid": EmbeddedModule(overhead=19616, stack=1104, least_memory=2580),
    "room-monitor": EmbeddedModule(overhead=15680, stack=1344, least_memory=2696),
    "webhook": EmbeddedModule(overhead=20144, stack=944, least_memory=4097),
}

RELEASE_0_2_MODULES: EmbeddedModules = {
    "driver-bme688": RELEASE_0_1_MODULES["driver-bme688"]._replace(
        size=7765, digest="45ca1064537a2988e20a0b71b563a26ab75f5b9865fb0c92ac07fc2993ae5c15"
    ),
    "driver-button": RELEASE_0_1_MODULES["driver-button"]._replace(
        size=5067, digest="768741e8b97549c8c72f802026b1dd8b5f27c6f9c86451d81f6c18bdb5533162"
    ),
    "driver-chip-temp": RELEASE_0_1_MODULES["driver-chip-temp"]._replace(
        size=3866, digest="88d9466db82c1f5879a776d785bf35ce7cc1c0f30075e90107a615c9cd640ab1"
    ),
    "driver-miniscale": RELEASE_0_1_MODULES["driver-miniscale"]._replace(
        size=5925, digest="52bce22dab2277ceada0771f01cf0ef581753ac4d165ef01105f43fa2054e848"
    ),
    "driver-mosaico-camera": EmbeddedModule(
        overhead=15768,
        stack=1872,
        least_memory=2245,
        size=5295,
        digest="1fb9e07a706cc9c4b8f250efa0dee00984a4ffe0504228c6cf6ed7dbfb49cd6f",
    ),
    "driver-mosaico-interact": EmbeddedModule(
        overhead=17912,
        stack=1856,
        least_memory=2503,
        size=6203,
        digest="339805a20a5f710acc77db7c9bc883bbec9b693b7f10168a2785b19d5a51c3c1",
    ),
    "driver-rfid": RELEASE_0_1_MODULES["driver-rfid"]._replace(
        size=6625, digest="9efb59290be1fd5fce2ab9b5c733a51862cad5d708758778f11eca9a06127213"
    ),
    "driver-switch": RELEASE_0_1_MODULES["driver-switch"]._replace(
        size=5657, digest="92e41598dc2e56bf422ef202a3c321292a4ae3ef3a5b0120a4f6bb6cb07d0d2a"
    ),
    "echo": EmbeddedModule(
        overhead=11144,
        stack=512,
        least_memory=1187,
        size=3394,
        digest="4b1532edf0767436f24f10a8e163b9a456cfbf63ce0d00fb8147f3a711a1182a",
    ),
    "i2cscan": RELEASE_0_1_MODULES["i2cscan"]._replace(
        size=4083, digest="29d08c555a4f10d51d123d1bd22d3b9fef583234f733e86194e4b409c6e62b1d"
    ),
    "irremote": RELEASE_0_1_MODULES["irremote"]._replace(
        size=6559, digest="2445974c295af6b81d4fd0fc7db712bdd7bd2101cc9515b485019662658cd97d"
    ),
    "mosaico-verify": EmbeddedModule(
        overhead=13848,
        stack=976,
        least_memory=262144,
        size=4562,
        digest="6c7c8ed66445470cb34818e332e50446273e0e3e622660a38d18a203e7523199",
    ),
    "rfid": RELEASE_0_1_MODULES["rfid"]._replace(
        size=6179, digest="c2723fe522788e94177158b4ff89c336002e32bde36919087e51d4c12cfe2b64"
    ),
    "room-monitor": RELEASE_0_1_MODULES["room-monitor"]._replace(
        size=6605, digest="d9a2a8ef0eb606393316d124b010946354b3a06a3f2e3b059e98b5b792e960e7"
    ),
    "tessera-api": RELEASE_0_1_MODULES["tessera-api"]._replace(
        size=84131, digest="1a5dc30dac11f8a2504eb114bc6d0e38f2aca037e826f096b7dca40c61767709"
    ),
    "tessera-db": RELEASE_0_1_MODULES["tessera-db"]._replace(
        size=10526, digest="b7ac98ef4166cd8aaaff3cd7f66ce8cf83ab960c3e79cb8b41d297cf59b48a2f"
    ),
    "tessera-hud": RELEASE_0_1_MODULES["tessera-hud"]._replace(
        size=3642, digest="ea29ad9f3ef274f3d4205862df6b2deb5a3386cf49ad2f89d001820e4dcc5900"
    ),
    "tessera-web": RELEASE_0_1_MODULES["tessera-web"]._replace(
        size=2319, digest="3bd52f07a317a8dd5c0134a065c5257018dc59cd7e5058e4dabe76a0fcf3fca5"
    ),
    "webhook": RELEASE_0_1_MODULES["webhook"]._replace(
        size=7013, digest="ce335f040ba8acca983dee7e3b0aa5a1861774ca60feaf343793fd88d6b6c939"
    ),
}

MODULE_NAMES = frozenset(RELEASE_0_2_MODULES)
"""The names that any version has, which tell a module from a container image."""
