"""Run `kube32-sim preview` in-process on objects."""

from functools import partial

import pytest

from kube32_sim import Cluster
from tests.integration.features.preview.exports import write_export


@pytest.fixture
def preview_files(tmp_path, run_cli):
    """Return a function that previews manifests on a file with the `existing` objects."""

    def run(existing, manifests, *options, output="json"):
        state = write_export(tmp_path / "state.json", existing)
        files = ["-f", write_export(tmp_path / "app.json", manifests)] if manifests else []
        return run_cli("preview", "--nodes", state, *files, "-o", output, *options)

    return run


def _read_stderr(preview_files, exit_code, *arguments, **options):
    result = preview_files(*arguments, **options)
    assert result.exit_code == exit_code, result.stderr
    return result.stderr


@pytest.fixture
def passing_preview(preview_files):
    """Return a function like `preview_files` that requires exit code 0, and returns stderr."""
    return partial(_read_stderr, preview_files, 0)


@pytest.fixture
def failing_preview(preview_files):
    """Return a function like `preview_files` that requires exit code 1, and returns stderr."""
    return partial(_read_stderr, preview_files, 1)


@pytest.fixture
def preview_simulator(tmp_path, run_cli):
    """Return a function that previews manifests on a `kubernetes` simulator that runs the `existing` objects."""

    def run(existing, manifests, *options):
        files = ["-f", write_export(tmp_path / "app.json", manifests)] if manifests else []
        with Cluster(profile="kubernetes", clock="virtual") as cluster:
            for obj in existing:
                cluster.apply(obj)
            cluster.advance(30)
            return run_cli("preview", "--server", cluster.url, *files, *options)

    return run
