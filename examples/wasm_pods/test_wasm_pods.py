"""Run WebAssembly modules on kube32's own kubelet. See docs/how-to/wasm-pods.md."""

from base64 import b64encode

from hello import MODULE

JOB = f"""
apiVersion: batch/v1
kind: Job
metadata: {{name: hello}}
spec:
  template:
    metadata:
      annotations: {{kube32.io/wasm-base64: "{b64encode(MODULE).decode()}"}}
    spec:
      restartPolicy: Never
      containers: [{{name: main, image: "wasm://inline/hello", resources: {{limits: {{memory: 64Ki}}}}}}]
"""

DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: echo}
spec:
  replicas: 1
  selector: {matchLabels: {app: echo}}
  template:
    metadata: {labels: {app: echo}}
    spec:
      containers: [{name: main, image: "wasm://embedded/echo", resources: {limits: {memory: 64Ki}}}]
"""


def test_module_runs_and_a_pod_leaves_a_lost_worker(kube32, workers):
    kube32.apply(JOB)
    kube32.apply(DEPLOYMENT)

    kube32.wait_for("job/hello", "condition=Complete")
    assert "hello from Wasm" in kube32.logs("job/hello")

    [pod] = kube32.wait_for("pods", "condition=Ready", labels="app=echo")
    lost = pod["spec"]["nodeName"]
    kube32.fault(lost, "partitioned")
    kube32.advance("6m")
    [pod] = kube32.list("pods", labels="app=echo")
    assert pod["spec"]["nodeName"] != lost
    kube32.wait_for(pod, "condition=Ready")


def test_pod_restarts_after_a_power_cut(kube32, workers, start_worker):
    kube32.apply(DEPLOYMENT)
    [pod] = kube32.wait_for("pods", "condition=Ready", labels="app=echo")
    name = pod["spec"]["nodeName"]

    workers[name].kill()
    rebooted = start_worker(name)

    # The pod stays Ready while its worker is off, so wait for the restart first.
    kube32.wait_for(pod, "jsonpath={.status.containerStatuses[0].restartCount}=1", timeout="30s")
    kube32.wait_for(pod, "condition=Ready")
    rebooted.kill()
