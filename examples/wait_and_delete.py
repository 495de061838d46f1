"""Functions that wait for a Job and delete objects, both in the simulator and on real boards.

They take the `BatchV1Api` or `CoreV1Api` of the official Python client. See docs/how-to/real-boards.md.
"""

import time

from kubernetes.client import ApiException


def wait_for_job(batch, name, seconds=60):
    """Return "Complete" or "Failed"."""
    for _ in range(seconds):
        job = batch.read_namespaced_job(name, "default")
        if job.status and job.status.conditions:
            for condition in job.status.conditions:
                if condition.type in ("Complete", "Failed") and condition.status == "True":
                    return condition.type
        time.sleep(1)
    raise TimeoutError(f"job {name} has not finished")


def delete_service(core, name):
    core.delete_namespaced_service(name, "default", _preload_content=False).drain_conn()


def delete_pod(core, name, seconds=60):
    """Return when the pod's name is free."""
    core.delete_namespaced_pod(name, "default", _preload_content=False).drain_conn()
    for _ in range(seconds):
        try:
            core.read_namespaced_pod(name, "default", _preload_content=False).drain_conn()
        except ApiException as error:
            if error.status == 404:
                return
            raise
        time.sleep(1)
    raise TimeoutError(f"pod {name} still exists")
