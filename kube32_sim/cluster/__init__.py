"""The composition root: build and run a cluster from its options.

May import every package except `testing` and `cli`.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder


class _PlainImporter:
    """Finds the simulator's modules before pytest's import hook does.

    Pytest rewrites the assertions in every module of a distribution that has a plugin. For the simulator, that would
    take several seconds in each new environment.
    """

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if name.startswith(("kube32_sim.", "kube32_controllers.")):
            return PathFinder.find_spec(name, path)
        return None


# This package loads most of the simulator. If the plugin added the finder, runs without a cluster would have it too.
if "pytest" in sys.modules:
    sys.meta_path.insert(0, _PlainImporter())
