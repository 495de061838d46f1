"""Delay the replacement of finished pods, so that a kubelet that rejects every pod does not cause a busy loop."""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kube32_controllers.common.util.pod_summaries import WorkloadPod


class Delays(NamedTuple):
    """The seconds of a first delay, and the limit up to which later ones double."""

    first: float
    limit: float


# kube32 0.2.0 has these in `include/controller/deployment_controller.hpp` and `workload_controller.hpp`.
REPLICA_DELAYS = Delays(2, 60)
TIED_POD_DELAYS = Delays(5, 300)  # for the pod of a StatefulSet's ordinal or of a DaemonSet's node

_KEPT_POD_DELAYS = Delays(1, 300)


@dataclass(frozen=True, slots=True)
class _Delay:
    pod_uid: str
    seconds: float
    end: float


class Backoffs[Place: Hashable]:
    """The delays of one workload that deletes its finished pods, and so cannot count them.

    Each place, such as an ordinal, has its own delay. Include in it whatever should start the delays afresh.
    """

    def __init__(self, delays: Delays) -> None:
        self._delays = delays
        self._latest: dict[Place, _Delay] = {}

    def hold(self, place: Place, finished: Sequence[WorkloadPod], now: float) -> float | None:
        """Return the Unix time until which a place keeps its finished pods, or None if they can be replaced now.

        This starts the next delay if the pod that caused the previous one is no longer among them.
        """
        delay = self._latest.get(place)
        if delay is None or all(pod.uid != delay.pod_uid for pod in finished):
            seconds = self._delays.first if delay is None else min(2 * delay.seconds, self._delays.limit)
            delay = self._latest[place] = _Delay(finished[0].uid, seconds, now + seconds)
        return delay.end if now < delay.end else None

    def get_ends(self) -> dict[str, float]:
        """Return the Unix time at which each place's latest delay ends, by the UID of the pod that caused it."""
        return {delay.pod_uid: delay.end for delay in self._latest.values()}

    def retain(self, is_failing: Callable[[Place], bool]) -> None:
        """Forget all other places, so that their next delay is the first again."""
        self._latest = {place: delay for place, delay in self._latest.items() if is_failing(place)}


def compute_backoff_from_kept_pods(finished: Iterable[WorkloadPod], now: float) -> tuple[int, float | None]:
    """Return how many replacements must wait, and until which Unix time, for a workload that keeps its finished pods.

    Return (0, None) if there is no backoff. Kubernetes relies on its client's rate limit instead, but without a
    backoff, a kubelet that rejects every pod would stall a virtual clock.
    """
    attempts = Counter(pod.created for pod in finished)
    if not attempts:
        return 0, None
    latest = max(attempts)
    retry_at = latest + min(_KEPT_POD_DELAYS.limit, _KEPT_POD_DELAYS.first * 2 ** (len(attempts) - 1))
    return (attempts[latest], retry_at) if now < retry_at else (0, None)
