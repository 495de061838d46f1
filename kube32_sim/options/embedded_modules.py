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
    """

    overhead: int
    stack: int
    least_memory: int
    has_entry_point: bool = False


EmbeddedModules = Mapping[str, EmbeddedModule]

BASELINE_MODULES: EmbeddedModules = {
    "echo": EmbeddedModule(overhead=10544, stack=512, least_memory=8351),
    "i2cscan": EmbeddedModule(overhead=13184, stack=496, least_memory=4193, has_entry_point=True),
    "irremote": EmbeddedModule(overhead=20096, stack=1344, least_memory=4097),
    "tessera-api": EmbeddedModule(overhead=258232, stack=4464, least_memory=1310720),
    "tessera-db": EmbeddedModule(overhead=32896, stack=1952, least_memory=1824),
    "tessera-hud": EmbeddedModule(overhead=12592, stack=1072, least_memory=415),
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
    **RELEASE_0_1_MODULES,
    "driver-mosaico-camera": EmbeddedModule(overhead=15768, stack=1872, least_memory=2245),
    "driver-mosaico-interact": EmbeddedModule(overhead=17912, stack=1856, least_memory=2503),
    "echo": EmbeddedModule(overhead=11144, stack=512, least_memory=1187),
    "mosaico-verify": EmbeddedModule(overhead=13848, stack=976, least_memory=262144),
}

MODULE_NAMES = frozenset(RELEASE_0_2_MODULES)
"""The names that any version has, which tell a module from a container image."""
