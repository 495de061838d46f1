"""Start the clusters of a pytest session, and keep a list of them for reports."""

from __future__ import annotations

import inspect
from annotationlib import Format
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any

import pytest

from kube32_sim.testing.executables.plugin import check_executables, start_executable
from kube32_sim.testing.isolation.plugin import ensure_isolation
from kube32_sim.testing.options import (
    FACTORY_FIXTURE,
    FIXTURE,
    SESSION_FIXTURE,
    TEMPLATE_FIXTURE,
    add_warning,
)

if TYPE_CHECKING:
    from kube32_sim.apimachinery.users import User
    from kube32_sim.cluster.engine import Engine
    from kube32_sim.cluster.python_api import Kube32
    from kube32_sim.cluster.python_api.running import RunningCluster


@dataclass(slots=True)
class FixtureCluster:
    """The cluster of a fixture, and the count of its request log when the current test began."""

    fixture: str
    handle: Kube32
    running: RunningCluster
    title: str
    has_default_clock: bool  # No setting or marker has chosen one.
    first_request: int = 0

    @property
    def engine(self) -> Engine:
        return self.running.engine

    def pop_ineffective_calls(self) -> list[str]:
        """Describe the calls of the current test that have proved nothing, and forget them."""
        calls = self.running.operations.ineffective_calls
        if self.running.is_closed or not calls.has_calls:
            return calls.pop_warnings()

        async def pop_in_cluster_thread() -> list[str]:
            return calls.pop_warnings()

        return self.running.run(pop_in_cluster_thread())

    def close(self) -> None:
        """Stop the cluster, and raise its background errors."""
        self.running.close()
        self.running.raise_background_errors()


CLUSTERS = pytest.StashKey[list[FixtureCluster]]()
IS_IN_TEST_FUNCTION = pytest.StashKey[bool]()
# The modules of native libraries that were imported for clusters, by name. They belong to the process, because the end
# of a nested run of pytest unloads them, together with the `preload` module.
PRELOADED_LIBRARIES: dict[str, ModuleType] = {}
_WRONG_CLUSTER = (
    f"this test has its own cluster, {FIXTURE}, but a client sent requests to the {{title}}. A client stays with that "
    "cluster if it was configured while that was the default, as in a session's fixture or under --kube32-cluster. "
    "Configure it in the test, or at import without that option. A fixture that uses the client must depend on "
    f"{FIXTURE}. If you mean to use both clusters, add {SESSION_FIXTURE} to the test's arguments."
)


def start_cluster(
    config: pytest.Config,
    fixture: str,
    markers: Iterable[Mapping[str, Any]],
    kubeconfig: Path,
    kind_name: str = "",
    template: object = None,
) -> FixtureCluster:
    """Start a fixture's cluster with the pytest settings and the markers' options, and add it to `CLUSTERS`.

    `template` is the value of `kube32_template`. If it is a cluster, start a copy with its options as the settings.

    Raises:
        pytest.UsageError: An option is invalid, or the store cannot be opened.
    """
    from kube32_sim.cluster.python_api.handle import Cluster, Kube32, get_running_cluster
    from kube32_sim.options import OptionError
    from kube32_sim.storage.interface import StoreError
    from kube32_sim.testing.cluster_options import build_options, merge_markers, read_settings, resolve_paths
    from kube32_sim.testing.hints import replace_flags, reword_hints

    isolation = ensure_isolation(config)
    settings = {
        name: isolation.expand_home(value) if isinstance(value, str) else value
        for name, value in read_settings(config).items()
    }
    markers = [resolve_paths(config, marker) for marker in markers]
    try:
        if template is None:
            unstarted = Cluster(build_options(settings, markers, kubeconfig))
        elif isinstance(template, Kube32):
            unstarted = template.copy(**merge_markers(markers), kubeconfig=kubeconfig)
        else:
            raise OptionError(f"it must return a cluster such as {SESSION_FIXTURE}, or None, but returned {template!r}")
        handle = unstarted.__enter__()
    except (OptionError, StoreError) as error:
        context = "" if template is None else f"cannot start a copy of {TEMPLATE_FIXTURE}: "
        raise pytest.UsageError(context + replace_flags(str(error), fixture)) from None
    running = get_running_cluster(handle)
    isolation.allow(running)
    if fixture != FACTORY_FIXTURE:
        running.unfollow_kubeconfig()  # The plugin sets the variable for this cluster, and updates the libraries too.
    # A marker cannot change the profile of a copy, so suggest the settings, which configure its template.
    running.operations.reword_hints = partial(reword_hints, fixture=fixture if template is None else SESSION_FIXTURE)
    running.operations.ineffective_calls.is_in_test_function = lambda: config.stash.get(IS_IN_TEST_FUNCTION, False)
    excuse_writes = partial(excuse_closed_writes, config)
    running.start_executable = partial(start_executable, config, running.engine.options.clock_mode, excuse_writes)
    running.operations.check_programs = partial(check_executables, config)
    # pytest's summary shows the API's warnings, so keep them out of the records that a test checks with `caplog`.
    running.engine.stop_logging_warnings()
    title = f'kind cluster "{kind_name}"' if kind_name else f"cluster of the {fixture} fixture"
    clusters = config.stash.setdefault(CLUSTERS, [])
    inherits_default = template is None or any(each.handle is template and each.has_default_clock for each in clusters)
    has_default_clock = inherits_default and not settings["clock"] and "clock" not in merge_markers(markers)
    clusters.append(FixtureCluster(fixture, handle, running, title, has_default_clock))
    return clusters[-1]


@contextmanager
def excuse_closed_writes(config: pytest.Config, was_killed: Callable[[], bool]) -> Iterator[None]:
    """Drop the warnings about closed connections from a block that ends a script, which may have been about to read."""
    checkpoints = [(entry, entry.engine.checkpoint_closed_writes()) for entry in config.stash.get(CLUSTERS, ())]
    yield
    if was_killed():
        for entry, restore in checkpoints:
            if not entry.running.is_closed:
                entry.running.run(_read_waiting_connections())
            restore()


async def _read_waiting_connections() -> None:
    from kube32_sim.apimachinery.util.tasks import yield_to_loop

    # The loop needs one round each to accept a connection, create its transport, connect the protocol and read. Allow
    # twice as many, because event loops differ.
    for _ in range(8):
        await yield_to_loop()


@contextmanager
def set_in_test_function(config: pytest.Config, value: bool) -> Iterator[None]:
    """Record whether the block runs a test's own function, and not a fixture, which a test may also request midway."""
    previous = config.stash.get(IS_IN_TEST_FUNCTION, False)
    config.stash[IS_IN_TEST_FUNCTION] = value
    try:
        yield
    finally:
        config.stash[IS_IN_TEST_FUNCTION] = previous


@contextmanager
def warn_about_shared_clusters(request: pytest.FixtureRequest) -> Iterator[None]:
    """Warn if a client uses the session's or the suite's cluster in the block, unless the test has asked for it."""
    from kube32_sim.testing.templates import find_local_pod  # A run without a cluster need not load this.

    used: list[FixtureCluster] = []

    def note_request(entry: FixtureCluster, user: User) -> str:
        if entry not in used and find_local_pod(entry.engine, user) is None:
            used.append(entry)
        return ""

    with ExitStack() as cleanup:
        for entry in request.config.stash.get(CLUSTERS, ()):
            if entry.fixture == SESSION_FIXTURE:
                # This must be the first of the checks, in order to see the requests that a template refuses.
                cleanup.callback(entry.engine.add_denial(partial(note_request, entry), first=True))
        yield
    if used and SESSION_FIXTURE not in _list_named_fixtures(request):
        add_warning(request.config, _WRONG_CLUSTER.format(title=used[0].title))


def _list_named_fixtures(request: pytest.FixtureRequest) -> set[str]:
    """Return the fixtures that a test has asked for itself, and not only through another fixture."""
    item = request.node
    names = set(request.fixturenames) - set(item.fixturenames)  # These come from `getfixturevalue`.
    names.update(*(marker.args for marker in item.iter_markers("usefixtures")))
    return names.union(list_parameters(item)) if isinstance(item, pytest.Function) else names


def list_parameters(test: pytest.Function) -> list[str]:
    """Return the names of a test's parameters."""
    # Evaluating the annotations would fail for a name that only type checkers import.
    return list(inspect.signature(test.function, annotation_format=Format.STRING).parameters)


def describe_unskipped_timers(clusters: Iterable[FixtureCluster]) -> str | None:
    """Return a warning if a clock that nobody has chosen has skipped time beside other code in the current test."""
    programs = [each.engine.programs for each in clusters if each.has_default_clock]
    if not (names := sorted({name for each in programs for name in each.unskipped_code})):
        return None
    from kube32_sim.apimachinery.output.terminal import format_names  # A run without a cluster need not load this.

    return (
        f"the cluster skipped time, but the sleeps and timers of {format_names(names)} stayed in real time, so the "
        "test can miss what that code does later. In pytest's settings, choose `kube32_clock = shared` to skip its "
        "timers too (for a script, use kube32.start), or `kube32_clock = ticking` to end this warning."
    )
