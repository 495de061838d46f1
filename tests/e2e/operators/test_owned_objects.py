"""Test the example policy that lets an operator's Jobs complete."""

import json
from typing import Any

from tests.support import objects
from tests.support.kubectl import Kubectl
from tests.support.servers import CLONE

RUN_SECONDS = "sim.kube32.io/run-seconds"
POLICY = str(CLONE / "examples/jobs-end.yaml")


def job(name: str, **metadata: Any) -> str:
    template = {
        "metadata": metadata,
        "spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i:1"}]},
    }
    return json.dumps(objects.with_kind("Job", objects.job(name, template)))


def test_policy_defaults_run_seconds_on_jobs(admin: Kubectl) -> None:
    """The policy also avoids the never-completes warning and preserves explicit values."""
    admin("apply", "-f", POLICY)
    templates: dict[str, dict[str, Any]] = {
        "plain": {},
        "named": {"annotations": {"a": "b"}},
        "slow": {"annotations": {RUN_SECONDS: "7"}},
    }
    bodies = "\n---\n".join(job(name, **metadata) for name, metadata in templates.items())
    output_flag = "-o=jsonpath={.spec.template.metadata.annotations}{'\\n'}"
    output = admin.run_without_warnings("create", "-f", "-", "--dry-run=server", output_flag, stdin=bodies)
    admin("delete", "-f", POLICY)
    assert [json.loads(line) for line in output.splitlines()] == [
        {RUN_SECONDS: "2"},
        {"a": "b", RUN_SECONDS: "2"},
        {RUN_SECONDS: "7"},
    ]
