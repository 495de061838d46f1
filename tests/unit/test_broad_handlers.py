"""Test that no handler of every exception can hide a bug without a stated reason."""

import ast
from collections.abc import Iterator

from tests.support.servers import CLONE

BROAD_TYPES = {"Exception", "BaseException"}
REPORTERS = ("crashes.report", "self.report", "self._report_crash")

# These handlers neither end with `raise` nor report a crash. Each module has one reason for each such handler.
REASONS = {
    # The error is passed on in another way.
    "apiserver/admission/webhook/dispatcher.py": ["The first failure of the webhook calls is raised afterward."],
    "apiserver/server/handler.py": ["The client gets an error response."],
    "client/exec_credentials.py": ["The future raises it."],
    "cluster/python_api/handle.py": [
        "`_unwrap` raises it.",
        "`__enter__` raises it through a function.",
        "So does `__aenter__`.",
    ],
    "common/scheduler.py": ["The sweep raises it after the other pods."],
    "features/snapshot/importer/transaction.py": ["The first failure of a batch is raised afterward."],
    "storage/etcd/store.py": ["It is raised, unless the update has to be repeated with a newer object."],
    "testing/kind/plugin.py": ["The `kind` command fails with it."],
    "testing/report_hooks.py": ["The report of a test that has already failed shows it."],
    # The clock has already reported the exception of a task.
    "apimachinery/util/tasks.py": ["It waits for cancelled tasks."],
    "features/preview/cluster_copy/running.py": ["It waits for the cancelled worker."],
    # The user's code or files are involved.
    "kubelet/runtime/exec_functions.py": ["An `on_exec` function has failed.", "It has called `pytest.fail`."],
    "kubelet/runtime/scripts/runner.py": ["The user's script is reported as not simulated."],
    "testing/isolation/kubeconfig_files.py": ["A kubeconfig is invalid.", "One of its entries is invalid."],
    "testing/shared_clock/programs.py": ["The user's program has failed, which fails the test."],
    # The outside world is involved.
    "storage/etcd/watcher.py": ["gRPC raises many types. `/readyz` fails until the watch works again."],
    "storage/sqlite/journal.py": ["The writes fail, and so does `/readyz` until the disk works again."],
    "storage/watch.py": ["A client's connection has failed, which ends its watch."],
    "testing/preload.py": [
        "A library is broken. A cluster that needs it imports it again.",
        "The library is broken or missing. A cluster that needs it reports that.",
    ],
}


def names_broad_type(node: ast.AST) -> bool:
    return any(isinstance(each, ast.Name) and each.id in BROAD_TYPES for each in ast.walk(node))


def iter_silent_handlers(source: str) -> Iterator[ast.AST]:
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.ExceptHandler(type=caught, body=body) if caught is None or names_broad_type(caught):
                calls = (ast.unparse(each.func) for each in ast.walk(node) if isinstance(each, ast.Call))
                if not isinstance(body[-1], ast.Raise) and not any(name.endswith(REPORTERS) for name in calls):
                    yield node
            case ast.Call(func=ast.Name(id="suppress") | ast.Attribute(attr="suppress")) if names_broad_type(node):
                yield node
            case ast.keyword(arg="return_exceptions"):
                yield node


def test_each_broad_handler_raises_or_reports_a_crash_or_has_a_reason() -> None:
    found = {}
    for package in (CLONE / "kube32_sim", CLONE / "controllers/kube32_controllers"):
        for path in package.rglob("*.py"):
            source = path.read_text(encoding="utf-8")
            may_have_handler = any(word in source for word in ("Exception", "except:", "return_exceptions"))
            if may_have_handler and (handlers := list(iter_silent_handlers(source))):
                found[path.relative_to(package).as_posix()] = len(handlers)
    assert found == {module: len(reasons) for module, reasons in REASONS.items()}
