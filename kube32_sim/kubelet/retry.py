"""Keep a kubelet's watches and API calls going while the API server is unavailable."""

import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timers import do_nothing
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Client, Resource, UnreachableError, WatchEvent

INITIAL_WATCH_DELAY = 0.25
INITIAL_RETRY_DELAY = 0.5
MAX_RETRY_DELAY = 10.0

log = logging.getLogger(__name__)


async def list_and_watch(
    client: Client,
    clock: Clock,
    resource: Resource,
    field_selector: str,
    on_list: Callable[[list[JsonObject]], Awaitable[None]],
    on_event: Callable[[WatchEvent], None],
    *,
    heartbeats: bool = True,
    on_failure: Callable[[], None] = do_nothing,
) -> None:
    """List and then watch the selected objects until cancelled, retrying with exponential backoff.

    A watch that has ended is not resumed, because the server may have been restarted meanwhile. On a virtual clock, the
    new cluster would accept the old one's revision.

    Args:
        on_list: Receives all objects before each watch, and is retried if it raises.
        heartbeats: Is passed to `Client.watch`.
        on_failure: Is called when a request fails or a watch expires.
    """
    delay = INITIAL_WATCH_DELAY
    while True:
        try:
            result = await client.list(resource, field_selector=field_selector)
            await on_list(result.items)
            revision = result.resource_version
            del result  # Do not retain the decoded objects for the duration of the watch.
            started = clock.now()
            stream = client.watch(
                resource, resource_version=revision, field_selector=field_selector, heartbeats=heartbeats
            )
            if error_status := await _watch(stream, on_event):
                log.debug("watch of %s ended: %s", resource.plural, error_status.get("message"))
                on_failure()
            if clock.now() - started >= 1.0:
                delay = INITIAL_WATCH_DELAY
        except (ApiError, UnreachableError) as error:
            log.debug("failed to watch %s (field selector %r), will retry: %s", resource.plural, field_selector, error)
            on_failure()
        except Exception as error:
            clock.crashes.report(f"a kubelet (watching {resource.plural}, field selector {field_selector!r})", error)
        await clock.sleep(delay)
        delay = min(MAX_RETRY_DELAY, delay * 2)


async def _watch(
    stream: AbstractAsyncContextManager[AsyncIterator[WatchEvent]], on_event: Callable[[WatchEvent], None]
) -> JsonObject | None:
    """Consume one watch stream. Return the Status of the ERROR event that ended it, if there was one."""
    async with stream as events:
        async for event in events:
            if event.type == "ERROR":
                return event.object
            if event.type != "BOOKMARK":
                on_event(event)
            del event  # Do not retain the decoded object until the next event.
    return None


async def try_call(clock: Clock, operation: Callable[[], Awaitable[None]], description: str) -> bool:
    """Await `operation` and return whether it succeeded.

    No exception is raised. A failed request is logged, and any other exception is reported as a crash.
    """
    try:
        await operation()
    except (ApiError, UnreachableError) as error:
        log.debug("%s: %s", description, error)
        return False
    except Exception as error:
        clock.crashes.report(f"a kubelet ({description})", error)
        return False
    return True
