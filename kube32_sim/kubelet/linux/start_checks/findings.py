"""The results of the start checks."""

from typing import NamedTuple

from kube32_sim.kubelet.runtime.interface import START_ERROR
from kube32_sim.kubelet.runtime.program import RUNC_ERROR_PREFIX, START_ERROR_EXIT_CODE, StartFailure
from kube32_sim.kubelet.state.pod import PodLifecycleEvent
from kube32_sim.kubelet.state.rejection import FAILED_MOUNT, Rejection

# Since runc 1.2, a container exits with this code if the `execve` call for its program fails.
_EXEC_FAILURE_EXIT_CODE = 255


class Assumption(NamedTuple):
    """Something that a start needs and the simulator cannot know. `clause` can follow "assumes that"."""

    clause: str


Finding = Rejection | StartFailure | Assumption | PodLifecycleEvent
"""A reason to wait, a reason why each attempt fails, an assumption, or a warning that a real kubelet records."""


def build_mount_rejection(volume: str, problem: str) -> Rejection:
    return Rejection(FAILED_MOUNT, f'MountVolume.SetUp failed for volume "{volume}" : {problem}')


def build_start_error(problem: str) -> StartFailure:
    return StartFailure(START_ERROR_EXIT_CODE, START_ERROR, RUNC_ERROR_PREFIX + problem)


def build_init_error(problem: str) -> StartFailure:
    return build_start_error(f"error during container init: {problem}")


def build_exec_failure(program: str, problem: str) -> StartFailure:
    """Return the failure of `execve`. runc has reported the container as started by then, so it only logs the error."""
    return StartFailure(_EXEC_FAILURE_EXIT_CODE, log=f"exec {program}: {problem}\n")
