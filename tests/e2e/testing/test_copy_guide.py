"""Follow the guide "Rehearse a change on a copy of your cluster", with a stand-in for kube32 0.2.0."""

import json
import shlex

import pytest

from kube32_sim.client.kubeconfig import Access, write_kubeconfig
from tests.support.documents import Page, find_block
from tests.support.real_kube32 import build_released_cluster, build_workload, serve_objects

GUIDE = Page("docs/how-to/copy.md").text


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("change", "outcome"),
    [
        ({"env": [{"name": "VERSION", "value": "2"}]}, "passed"),
        ({"resources": {"limits": {"memory": "2Mi"}}}, "failed"),
        ({"image": "nginx"}, "failed"),
    ],
    ids=["correct", "too large", "no module"],
)
def test_guide_leads_to_a_test_that_judges_an_update(suite, run_cli, change, outcome):
    command = find_block(GUIDE, "sh", "snapshot save").replace("~/demo", "~").replace("~", str(suite.home))
    with serve_objects(build_released_cluster("0.2.0")) as url:
        write_kubeconfig(suite.home / ".kube/config", Access(url))
        assert run_cli(*shlex.split(command)[2:]).exit_code == 0
    update = build_workload("Deployment", "web", replicas=1)
    update["spec"]["template"]["spec"]["containers"][0] |= change
    (suite.home / "app.yaml").write_text(json.dumps(update))
    suite.settings(find_block(GUIDE, "ini", "kube32_snapshot"))
    suite.write(test_update=find_block(GUIDE, "python", "def test_"))

    result = suite.run("-pno:asyncio")

    result.assert_outcomes(**{outcome: 1})
    assert ("deployment/web in default: rollout" in result.stdout.str()) == (outcome == "failed")
