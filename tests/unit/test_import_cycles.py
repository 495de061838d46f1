"""The module import graph is acyclic, including function-level and `TYPE_CHECKING` imports."""

from graphlib import TopologicalSorter

import grimp


def test_modules_have_no_import_cycles() -> None:
    graph = grimp.build_graph("kube32_sim", "kube32_controllers", cache_dir=None)
    imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules}
    TopologicalSorter(imports).prepare()  # Raises CycleError, which lists the modules in the cycle.
