"""Run `kube32-sim preview` in-process on objects."""

import json

import pytest

from kube32_sim.cli import main


@pytest.fixture
def preview_files(tmp_path, capsys):
    """Return a function that previews manifests on a state file and returns the exit code, result and stderr."""

    def run(existing, manifests, *options, output="json"):
        for name, items in (("state.json", existing), ("app.json", manifests)):
            (tmp_path / name).write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": list(items)}))
        files = ["--nodes", str(tmp_path / "state.json"), "-f", str(tmp_path / "app.json")]
        code = main.run(["preview", *files, "-o", output, *options])
        out, err = capsys.readouterr()
        return code, json.loads(out)["status"] if out and output == "json" else out, err

    return run
