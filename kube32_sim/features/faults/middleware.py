"""Inject API faults into requests and streams (see docs/how-to/faults.md).

Faults affect only requests over HTTP, not in-process controllers and kubelets. Rules match resource requests, and an
outage also fails discovery. The `sim.kube32.io` group and the kube32-sim CLI are exempt, so that a scenario can always
be inspected and removed.

Delays use real time. A delayed request holds no in-flight slot, so it does not block other clients.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import suppress

from aiohttp import web

from kube32_sim.apimachinery import errors, group_resources
from kube32_sim.apimachinery.authorization import format_forbidden_message
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import RequestInfo, parse_bool_param
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.sim import GROUP
from kube32_sim.apiserver.authorization import build_attributes
from kube32_sim.apiserver.endpoints.request_context import RequestContext, sanitize_text
from kube32_sim.apiserver.registry.lists import (
    CONTINUE_TOO_OLD,
    LIST_TOO_OLD,
    decode_continue_token,
    encode_continue_token,
)
from kube32_sim.features.faults.resource import NO_INJECTION, ActiveScenario, InjectedFault
from kube32_sim.features.faults.scenario import LOG, SESSIONS, FaultEffect, RequestAttributes, Rule
from kube32_sim.features.faults.streams import ExpiredStream, disrupt_stream, reset_connection
from kube32_sim.storage.interface import Store

FAULT_HEADER = "Sim-Kube32-Fault"  # response header that lists the rules that fired
MAX_USER_AGENT_LENGTH = 256
MAX_VERSION_DIGITS = 20  # the regular handler rejects a longer resourceVersion
CLI_USER_AGENT_PREFIX = "kube32-sim/"
LEADER_CHANGED = "etcdserver: leader changed"
UNAVAILABLE_MESSAGE = "the server is currently unable to handle the request"
PLACEHOLDER_QUOTA = "injected-quota"  # named in a quota conflict if the namespace has no ResourceQuota

NextHandler = Callable[[], Awaitable[web.StreamResponse]]


async def inject_faults(
    scenario: ActiveScenario,
    store: Store,
    open_streams: Iterable[RequestContext],
    context: RequestContext,
    handler: NextHandler,
) -> web.StreamResponse:
    """Handle a request, applying the faults that the scenario selects for it.

    Injected failures raise ApiError or ConnectionResetError. If the request starts an outage, the connections of the
    affected `open_streams` are reset.
    """
    if _is_exempt(context.request, context.info):
        return await handler()
    attributes = _build_request_attributes(context)
    fault = scenario.evaluate(attributes, sanitize_text(context.info.path))
    if fault.started_outage is not None:
        _begin_outage(scenario, fault.started_outage, store, open_streams)
    if _resumes_watch_before(context, scenario.get_oldest_watchable_revision(attributes)):
        context.stream = ExpiredStream
    if not fault.rules:
        return await handler()
    header = FAULT_HEADER, ", ".join(fault.rules)
    try:
        response = await _apply_fault(scenario, store, fault, context, handler, header)
    except ApiError as error:
        error.headers = (*error.headers, header)
        raise
    if not response.prepared:
        response.headers[FAULT_HEADER] = header[1]
    return response


def inject_into_open_streams(
    scenario: ActiveScenario, rules: Sequence[Rule], store: Store, open_streams: Collection[RequestContext]
) -> list[str]:
    """Apply new rules to the open streams as if those were the next requests. Return warnings about spared ones."""
    warnings = []
    for context in open_streams:
        if _has_ended(context) or _is_exempt(context.request, context.info):
            continue
        attributes = _build_request_attributes(context)
        path = sanitize_text(context.info.path)
        targeting = [rule for rule in rules if rule.targets_stream(attributes)]
        applicable = [rule for rule in targeting if _can_disrupt(rule.effect, context)]
        fault = scenario.evaluate(attributes, path, only=applicable) if applicable else NO_INJECTION
        if fault.started_outage is not None:
            _begin_outage(scenario, fault.started_outage, store, open_streams)
        elif fault.failure is not None:
            reset_connection(context.request)
        elif fault.watch_fault is not None:
            disrupt_stream(fault.watch_fault, scenario, context)
        else:
            warnings += [
                f"fault rule {rule.summary} does not hit the stream of {path} that is already open: {reason}"
                for rule in targeting
                if (reason := _explain_spared_stream(rule, context))
            ]
    return list(dict.fromkeys(warnings))


def _has_ended(context: RequestContext) -> bool:
    transport = context.request.transport
    stream = context.open_stream
    return transport is None or transport.is_closing() or (stream is not None and stream.is_done)


def _can_disrupt(effect: FaultEffect, context: RequestContext) -> bool:
    """Return whether an effect can still apply to a stream whose response has begun."""
    if effect.watch_fault is not None:
        return context.on_stream is None
    return effect.reset or effect.outage > 0


def _explain_spared_stream(rule: Rule, context: RequestContext) -> str | None:
    """Return why a rule has not hit an open stream, or None if the rule is meant to leave some requests out."""
    if rule.effect.watch_fault is not None and context.on_stream is not None:
        return "the stream already has a fault, so the rule applies only when the client reconnects"
    if rule.starts_at or not _can_disrupt(rule.effect, context):
        return "the rule applies only when the client reconnects; set it before the client starts"
    if rule.every is None and rule.probability == 1:
        return "older streams have used the rule up; raise `times` or `match.first`, or select fewer streams"
    return None


def fail_discovery_in_outage(
    scenario: ActiveScenario, request: web.BaseRequest, info: RequestInfo, user: User
) -> web.Response | None:
    """Fail a request for discovery, OpenAPI or the version if its client is in an outage, or else return None.

    Health checks and metrics keep working, so that a supervisor does not restart the simulator over an injected fault.
    """
    client = RequestAttributes(
        info.verb, info.group, resource="", namespace="", name="", user_agent=_get_user_agent(request), user=user.name
    )
    rule = scenario.find_outage(client)
    if rule is None or info.kind in ("health", "metrics") or _is_exempt(request, info):
        return None
    return _fail_as_server(rule.effect, request, (FAULT_HEADER, rule.name))


def _is_exempt(request: web.BaseRequest, info: RequestInfo) -> bool:
    return info.group == GROUP or _get_user_agent(request).startswith(CLI_USER_AGENT_PREFIX)


def _begin_outage(scenario: ActiveScenario, rule: Rule, store: Store, open_streams: Iterable[RequestContext]) -> None:
    """Disconnect the streams of the rule's clients, and schedule the end of the outage."""
    for context in open_streams:
        if not _is_exempt(context.request, context.info) and rule.matches_client(_build_request_attributes(context)):
            reset_connection(context.request)
    real_clock = RealClock()
    real_clock.call_at(real_clock.now() + rule.effect.outage, lambda: scenario.end_outage(rule, store.durable_revision))


def _resumes_watch_before(context: RequestContext, oldest: int) -> bool:
    if context.info.verb != "watch" or not _reads_history(context):
        return False
    version = _get_query_param(context, "resourceVersion")
    return version.isdecimal() and len(version) <= MAX_VERSION_DIGITS and int(version) < oldest


async def _apply_fault(
    scenario: ActiveScenario,
    store: Store,
    fault: InjectedFault,
    context: RequestContext,
    handler: NextHandler,
    header: tuple[str, str],
) -> web.StreamResponse:
    real_clock = RealClock()
    if fault.delay_before:
        await real_clock.sleep(fault.delay_before)
    effect = fault.failure
    if effect is not None and not effect.after_request:
        if effect.status == 410 and context.info.verb == "watch":  # A watch receives the error inside its stream.
            context.stream = ExpiredStream
        else:
            return _fail(effect, context, store)
    context.stream_headers.add(*header)
    if fault.watch_fault is not None:
        disrupt_stream(fault.watch_fault, scenario, context)
    response = await handler()
    if fault.delay_after:
        await real_clock.sleep(fault.delay_after)
    if effect is not None and effect.after_request:
        return _fail(effect, context, store)
    return response


def _fail(effect: FaultEffect, context: RequestContext, store: Store) -> web.Response:
    """Fail a resource request as `effect` specifies. Only a 502 is returned, and all other errors are raised."""
    resource_type = context.resource_type
    code = effect.status
    if code == 401:
        raise errors.unauthorized()
    if code == 403:
        message = format_forbidden_message(context.user, build_attributes(context.info, context.query))
        raise errors.forbidden(resource_type.group, resource_type.plural, context.info.name, message)
    if code == 404:
        raise errors.not_found(resource_type.group, resource_type.plural, context.info.name)
    if code == 409 and context.info.verb == "create":
        raise _build_quota_conflict(store, context.info.namespace)
    if code == 409:
        raise errors.conflict(resource_type.group, resource_type.plural, context.info.name, errors.OPTIMISTIC_LOCK_MSG)
    if code == 410:
        raise _build_expired_error(context)
    return _fail_as_server(effect, context.request)


def _fail_as_server(effect: FaultEffect, request: web.BaseRequest, *headers: tuple[str, str]) -> web.Response:
    """Raise an error that any request can get, or return a 502, which comes from a proxy and so has no Status."""
    if effect.reset:
        reset_connection(request)
        raise ConnectionResetError("injected connection reset")
    if effect.status == 502:
        return web.Response(status=502, text="Bad Gateway\n", headers=dict(headers))
    error = _build_server_error(effect)
    error.headers = (*error.headers, *headers)
    raise error


def _build_quota_conflict(store: Store, namespace: str) -> ApiError:
    """Build the error that quota admission returns when it keeps losing the race to update a ResourceQuota's usage."""
    quotas = store.list(group_resources.QUOTAS, namespace)
    name = quotas[0].name if quotas else PLACEHOLDER_QUOTA
    return errors.conflict(*group_resources.QUOTAS, name, errors.OPTIMISTIC_LOCK_MSG)


def _build_server_error(effect: FaultEffect) -> ApiError:
    code = effect.status
    if code == 429:
        return errors.too_many_requests(
            errors.TOO_MANY_REQUESTS_MESSAGE, 1 if effect.retry_after is None else effect.retry_after
        )
    if code == 500:
        return errors.internal_error(LEADER_CHANGED)
    return errors.service_unavailable(UNAVAILABLE_MESSAGE, effect.retry_after) if code == 503 else errors.timeout()


def _build_expired_error(context: RequestContext) -> ApiError:
    """Build the 410 error for a list whose revision has been compacted.

    If the request has a continue token, the error includes a new token that resumes at the latest revision.
    """
    token = _get_query_param(context, "continue")
    if not token:
        return errors.resource_expired(LIST_TOO_OLD)
    return errors.resource_expired(CONTINUE_TOO_OLD, encode_continue_token(-1, decode_continue_token(token)[1]))


def _build_request_attributes(context: RequestContext) -> RequestAttributes:
    info = context.info
    resource = (
        f"{context.resource_type.plural}/{info.subresource}" if info.subresource else context.resource_type.plural
    )
    agent = _get_user_agent(context.request)
    user = context.user.name
    follows_log = resource == LOG and parse_bool_param(context.query.get("follow"))
    return RequestAttributes(
        info.verb,
        context.resource_type.group,
        resource,
        info.namespace,
        info.name,
        agent,
        user,
        _reads_history(context),
        info.verb == "watch" or follows_log or resource in SESSIONS,
    )


def _reads_history(context: RequestContext) -> bool:
    """Return whether the request needs a specific past revision, which compaction could have removed."""
    version = _get_query_param(context, "resourceVersion")
    token = _get_query_param(context, "continue")
    if context.info.verb == "watch":
        return version not in ("", "0") and _get_query_param(context, "sendInitialEvents") != "true"
    if context.info.verb != "list":
        return False
    if token:
        with suppress(ApiError):  # the regular handler reports an invalid token
            return decode_continue_token(token)[0] > 0
        return False
    version_match = _get_query_param(context, "resourceVersionMatch")
    return version not in ("", "0") and (
        version_match == "Exact" or (not version_match and _get_query_param(context, "limit") not in ("", "0"))
    )


def _get_query_param(context: RequestContext, parameter: str) -> str:
    return (context.query.get(parameter) or ("",))[0]


def _get_user_agent(request: web.BaseRequest) -> str:
    """Return the User-Agent header, truncated and sanitized to valid UTF-8."""
    return sanitize_text(request.headers.get("User-Agent", "")[:MAX_USER_AGENT_LENGTH])
