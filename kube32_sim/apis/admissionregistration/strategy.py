"""Strategies for webhook configurations, admission policies and policy bindings.

The validators depend on CEL and are imported lazily to keep startup fast.
"""

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration import ADMISSION_GROUP, permissions
from kube32_sim.apis.base_strategies import ALL_METADATA, SpecStrategy


def set_webhook_defaults(webhook: JsonObject, *, mutating: bool) -> None:
    webhook.setdefault("failurePolicy", "Fail")
    set_match_resources_defaults(webhook)
    webhook.setdefault("timeoutSeconds", 10)
    if mutating:
        webhook.setdefault("reinvocationPolicy", "Never")
    service = (webhook.get("clientConfig") or {}).get("service")
    if service is not None:
        service.setdefault("port", 443)
    for rule in webhook.get("rules") or ():
        rule.setdefault("scope", "*")


def set_match_resources_defaults(match: JsonObject | None) -> None:
    """Default the `matchPolicy`, selectors and resource rule scopes of a webhook or a MatchResources."""
    if match is None:
        return
    match.setdefault("matchPolicy", "Equivalent")
    match.setdefault("namespaceSelector", {})
    match.setdefault("objectSelector", {})
    for field in ("resourceRules", "excludeResourceRules"):
        for rule in match.get(field) or ():
            rule.setdefault("scope", "*")


class WebhookConfigurationStrategy(Strategy):
    """Strategy for ValidatingWebhookConfiguration and MutatingWebhookConfiguration."""

    has_expensive_validation = True
    allow_unconditional_update = False

    def __init__(self, *, mutating: bool) -> None:
        self.mutating = mutating

    def set_defaults(self, obj: JsonObject) -> None:
        for webhook in obj.get("webhooks") or ():
            set_webhook_defaults(webhook, mutating=self.mutating)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        from kube32_sim.apis.admissionregistration.webhook_validation import validate_webhooks

        return validate_webhooks(obj)


class AdmissionPolicyStrategy(SpecStrategy):
    """Strategy for ValidatingAdmissionPolicy and MutatingAdmissionPolicy."""

    has_expensive_validation = True
    allow_unconditional_update = False
    status_reset_metadata = ALL_METADATA

    def __init__(self, *, mutating: bool) -> None:
        self.mutating = mutating

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("failurePolicy", "Fail")
        set_match_resources_defaults(spec.get("matchConstraints"))

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return self._validate(obj, None, context)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self._validate(obj, old, context)

    def _validate(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[FieldError]:
        from kube32_sim.apis.admissionregistration import policy_validation as policies

        errors = policies.validate_mutating_policy(obj) if self.mutating else policies.validate_policy(obj)
        return errors or permissions.authorize_policy(obj, old, context)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        from kube32_sim.apis.admissionregistration.policy_validation import validate_policy_status

        return validate_policy_status(obj.get("status") or {})


class AdmissionPolicyBindingStrategy(SpecStrategy):
    """Strategy for the bindings of validating and mutating admission policies."""

    allow_unconditional_update = False

    def __init__(self, *, mutating: bool) -> None:
        self.mutating = mutating

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        set_match_resources_defaults(spec.get("matchResources"))

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        from kube32_sim.apis.admissionregistration.policy_validation import validate_policy_binding

        errors = validate_policy_binding(obj["spec"], validating=not self.mutating)
        policy_resource = (ADMISSION_GROUP, f"{'mutating' if self.mutating else 'validating'}admissionpolicies")
        return errors or permissions.authorize_binding(obj, policy_resource, context)


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (ADMISSION_GROUP, "ValidatingWebhookConfiguration"): WebhookConfigurationStrategy(mutating=False),
    (ADMISSION_GROUP, "MutatingWebhookConfiguration"): WebhookConfigurationStrategy(mutating=True),
    (ADMISSION_GROUP, "ValidatingAdmissionPolicy"): AdmissionPolicyStrategy(mutating=False),
    (ADMISSION_GROUP, "MutatingAdmissionPolicy"): AdmissionPolicyStrategy(mutating=True),
    (ADMISSION_GROUP, "ValidatingAdmissionPolicyBinding"): AdmissionPolicyBindingStrategy(mutating=False),
    (ADMISSION_GROUP, "MutatingAdmissionPolicyBinding"): AdmissionPolicyBindingStrategy(mutating=True),
}
