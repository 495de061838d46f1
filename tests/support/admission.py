"""Run the built-in admission plugins without a registry."""

from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins import AdmissionConfig, build_chain, quota


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    build_chain(context.resource_type, verb, context.subresource, config).mutate(obj, old, context)


def validate(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    chain = build_chain(context.resource_type, verb, context.subresource, config)
    chain.validate(obj, old, context)
    if chain.enforces_quota:
        quota.check(obj, old, context, by_status=config.quota_by_status, recount=config.quota_recount)


def collect_warnings(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> list[str]:
    chain = build_chain(context.resource_type, verb, context.subresource, config)
    collectors = (*chain.policy_warnings, *chain.simulation_warnings)
    return [warning for collect in collectors for warning in collect(obj, old, context)]
