"""Serve the cluster's clock as `clocks/cluster` and its `advance` subresource."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from typing import TYPE_CHECKING

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.base import Clock, ClockNotVirtualError
from kube32_sim.apimachinery.clock.timestamps import MAX_TIME, format_rfc3339, format_rfc3339_micro
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.apimachinery.util.durations import parse_duration
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.usage_errors import UsageTimeoutError
from kube32_sim.apis.sim import API_VERSION, FIRMWARE_LABEL, GROUP, PROFILE_LABEL, SCHEDULER_LABEL
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.client import CLOCKS
from kube32_sim.options import BASELINE
from kube32_sim.options.profiles import ProfileChoice

if TYPE_CHECKING:  # The `clock` command imports this module, and must not load the API server.
    from kube32_sim.features.clock.external_kubelets import ExternalKubelets

NAME = "cluster"
DURATION_FIELD = "spec.duration"

AdvanceFunc = Callable[[float, Callable[[str], None]], Coroutine[None, None, float]]
"""Takes the seconds and a function that receives warnings, and returns the new Unix time."""


class ClockResource:
    """The virtual resource for the Clock singleton.

    After each advance, `persist` is called with the new Unix time before the response is sent.
    """

    def __init__(
        self,
        clock: Clock,
        ids: IdGenerator,
        kubelets: ExternalKubelets,
        advance: AdvanceFunc,
        persist: Callable[[float], Awaitable[None]],
        profile: ProfileChoice,
        annotations: Mapping[str, str],
        firmware: str = BASELINE.name,
    ) -> None:
        self._clock = clock
        self._kubelets = kubelets
        self._advance_clock = advance
        self._persist = persist
        labels: dict[str, str] = {PROFILE_LABEL: profile.system, SCHEDULER_LABEL: profile.scheduler}
        if firmware != BASELINE.name:
            labels[FIRMWARE_LABEL] = firmware
        self._metadata = {
            "name": NAME,
            "uid": ids.generate_uid(),
            "creationTimestamp": clock.now_rfc3339(),
            "labels": labels,
        }
        if annotations:
            self._metadata["annotations"] = dict(annotations)
        self._in_flight: set[asyncio.Task[float]] = set()
        self._stopped = False

    def list_objects(self) -> Iterable[JsonObject]:
        yield {"metadata": dict(self._metadata), "status": self._build_status(self._clock.now())}

    def _build_status(self, now: float) -> JsonObject:
        status: JsonObject = {"mode": self._clock.mode, "now": format_rfc3339_micro(now)}
        if self._clock.mode == "Ticking":
            status["speed"] = f"{self._clock.speed:.12g}"
        if self._kubelets.wait_notice:
            status["message"] = self._kubelets.wait_notice
        return status

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """Advance the clock. Concurrent advances run in sequence, and cancelling the request stops its advance."""
        metadata = obj.get("metadata") or {}
        if metadata.get("name", NAME) != NAME:
            raise errors.bad_request("name in URL does not match name in ClockAdvance object")
        seconds = self._parse_duration(obj.get("spec") or {})
        if self._clock.mode == "Real":
            raise errors.conflict(GROUP, CLOCKS.plural, NAME, str(ClockNotVirtualError()))
        now = self._clock.now() + seconds if request.dry_run else await self._advance(seconds, request)
        return {
            "kind": "ClockAdvance",
            "apiVersion": API_VERSION,
            "metadata": {"name": NAME, "creationTimestamp": format_rfc3339(now)},
            "spec": {"duration": obj["spec"]["duration"]},
            "status": self._build_status(now),
        }

    def _parse_duration(self, spec: JsonObject) -> float:
        duration = spec.get("duration", "")
        if not duration:
            raise _build_invalid_error(errors.required(DURATION_FIELD, "must specify how far to advance, such as 330s"))
        try:
            seconds = parse_duration(duration)
        except ValueError as error:
            raise _build_invalid_error(errors.invalid_value(DURATION_FIELD, duration, str(error))) from None
        if self._clock.now() + seconds > MAX_TIME:
            raise _build_out_of_range_error(duration)
        return seconds

    async def _advance(self, seconds: float, request: WriteRequest) -> float:
        """Advance the clock, then persist and return the new time."""
        # Use a separate task, so that `stop` can cancel the advance and the client still gets a response.
        task = asyncio.create_task(self._advance_clock(seconds, lambda text: request.warn([text])), name="advance")
        self._in_flight.add(task)
        try:
            reached = await task
            await self._persist(reached)
            return reached
        except ValueError:  # a concurrent advance moved the clock too close to MAX_TIME
            raise _build_out_of_range_error(f"{seconds:g}s") from None
        except UsageTimeoutError as error:  # Something holds a shared clock, such as the client itself.
            raise errors.conflict(GROUP, CLOCKS.plural, NAME, str(error)) from None
        except BackgroundTaskError as error:
            raise errors.internal_error(str(error)) from None
        except asyncio.CancelledError:
            if self._stopped:
                detail = f"the clock stopped at {format_rfc3339_micro(self._clock.now())}"
                raise errors.service_unavailable(f"the server is stopping; {detail}") from None
            raise
        finally:
            self._in_flight.discard(task)

    async def stop(self) -> None:
        """Cancel the advances in progress, leaving the clock at the time that it has reached."""
        self._stopped = True
        for task in tuple(self._in_flight):
            task.cancel()


def _build_invalid_error(error: errors.FieldError) -> errors.ApiError:
    return errors.invalid(GROUP, "ClockAdvance", NAME, [error])


def _build_out_of_range_error(duration: str) -> errors.ApiError:
    return _build_invalid_error(
        errors.invalid_value(DURATION_FIELD, duration, f"the clock cannot advance past {format_rfc3339(MAX_TIME)}")
    )
