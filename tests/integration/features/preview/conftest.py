"""Run `kube32-sim preview` in-process on objects."""

import pytest

from tests.integration.features.preview.exports import write_export


@pytest.fixture
def preview_files(tmp_path, run_cli):
    """Return a function that previews manifests on a file with the `existing` objects."""

    def run(existing, manifests, *options, output="json"):
        state = write_export(tmp_path / "state.json", existing)
        app = write_export(tmp_path / "app.json", manifests)
        return run_cli("preview", "--nodes", state, "-f", app, "-o", output, *options)

    return run
