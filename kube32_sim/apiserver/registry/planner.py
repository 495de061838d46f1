"""Decide which steps apply to a write once per resource type and operation, instead of on every write."""

from collections.abc import Sequence

from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apiserver.admission.matching import EXEMPT_RESOURCES as ADMISSION_CONFIGURATIONS
from kube32_sim.apiserver.admission.plugins import AdmissionConfig, build_chain
from kube32_sim.apiserver.admission.request import DELETE
from kube32_sim.apiserver.registry.dynamic_admission import DynamicAdmission
from kube32_sim.apiserver.registry.write import KindHook, WritePlan
from kube32_sim.storage.interface import Store


class Planner:
    """A cache of `WritePlan`s, which is cleared when a resource type, webhook, policy or binding changes."""

    def __init__(
        self,
        table: ResourceTable,
        store: Store,
        config: AdmissionConfig,
        dynamic_admission: DynamicAdmission,
        hooks: Sequence[KindHook],
    ) -> None:
        self._config = config
        self._dynamic_admission = dynamic_admission
        self._hooks = hooks
        self._plans: dict[tuple[ResourceType, str, str], WritePlan] = table.create_cache()
        store.subscribe(lambda event: self._plans.clear(), ADMISSION_CONFIGURATIONS)

    def get_plan(self, resource_type: ResourceType, operation: str, subresource: str = "") -> WritePlan:
        """Return the plan for a CREATE, UPDATE or DELETE. `subresource` is the one that admission sees."""
        key = (resource_type, operation, subresource)
        plan = self._plans.get(key)
        if plan is None:
            plan = self._plans[key] = self._build_plan(resource_type, operation, subresource)
        return plan

    def _build_plan(self, resource_type: ResourceType, operation: str, subresource: str) -> WritePlan:
        has_dynamic_admission = self._dynamic_admission.handles(resource_type, subresource, operation)
        calls_webhooks = resource_type.converter is not None or self._dynamic_admission.may_call_webhook(
            resource_type, subresource, operation
        )
        is_expensive = operation != DELETE and resource_type.strategy.has_expensive_validation
        return WritePlan(
            operation=operation,
            plugins=build_chain(resource_type, operation.lower(), subresource, self._config),
            subresource=subresource,
            hooks=tuple(hook for hook in self._hooks if hook.applies_to(resource_type)),
            converter=resource_type.converter,
            has_dynamic_admission=has_dynamic_admission,
            calls_webhooks=calls_webhooks,
            may_suspend=has_dynamic_admission or calls_webhooks or is_expensive,
        )
