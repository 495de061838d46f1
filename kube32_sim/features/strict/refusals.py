"""List the fields that are valid on Kubernetes, but for which kube32 refuses an object with a 422.

This applies to a firmware that `refuses_unsupported_fields`. The facts are from `src/models/` of kube32 0.2.0, and from
`src/controller/` for quotas and LimitRanges.

The rules see an object as its author wrote it: decoded, but neither defaulted nor validated. After a patch, it also has
the defaults of the stored object. `refused_bodies.py` has the rules for what decoding drops.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import cache

from kube32_sim.apimachinery.group_resources import (
    AUTOSCALERS,
    BUDGETS,
    CLAIMS,
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    JOBS,
    LEASES,
    LIMIT_RANGES,
    NETWORK_POLICIES,
    PODS,
    QUOTAS,
    REPLICA_SETS,
    ROLES,
    SERVICE_ACCOUNTS,
    STATEFUL_SETS,
)
from kube32_sim.apimachinery.meta import get_annotations, get_controller_of, get_labels, get_nested
from kube32_sim.apimachinery.quantity import parse_amount, parse_nanos
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.validation.names import validate_dns1123_label, validate_dns1123_subdomain
from kube32_sim.apis.batch.cron import expand_fields
from kube32_sim.apis.kube32.local_claims import CARD_CLASS, DEFAULT_CLASS
from kube32_sim.apis.kube32.peripherals import PERIPHERALS, PSRAM
from kube32_sim.features.strict.field_rules import (
    Finder,
    Refusal,
    RuleTree,
    allow_only,
    list_parts,
    refuse_if,
    refuse_keys,
    within,
)
from kube32_sim.features.strict.fields import resolve_alias
from kube32_sim.features.strict.refused_pods import (
    BAD_CLAIM_NAME,
    FINALIZERS,
    MAX_UINT32,
    ONE_CLAIM,
    POD,
    TEMPLATE,
    VOLUME_ANNOTATIONS,
    find_second_spellings,
    has_fraction,
    has_fraction_of_milli,
    is_bad_claim_name,
    is_zero,
    list_claim_volumes,
    list_mounts,
    list_selected_keys,
)

ROLE_BINDINGS = ("rbac.authorization.k8s.io", "rolebindings")

_MAX_LABEL_LENGTH = 63  # of one part of a DNS name
_MAX_SCHEDULE_LENGTH = 256
_MONTH_LENGTHS = (31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31)
_CRON_ITEM = re.compile(r"([*?]|\w+(-\w+)?)(/\d+)?")
_POSITIVE_AMOUNT = re.compile(r"[1-9][0-9]*|0*([1-9][0-9]?|100)%")
_DEFAULT_DAEMON_ROLLOUT = {"maxUnavailable": 1, "maxSurge": 0}
_REVISION_LABEL = "controller-revision-hash"
_STATEFUL_POD_LABELS = (_REVISION_LABEL, "statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index")
_JOB_POD_LABELS = ("controller-uid", "job-name", "batch.kubernetes.io/controller-uid", "batch.kubernetes.io/job-name")
_STORAGE_CLASSES = (DEFAULT_CLASS, CARD_CLASS)
_COUNTED_KINDS = """
    checkpoints.kube32.io configmaps controllerrevisions.apps cronjobs.batch daemonsets.apps deployments.apps
    devices.kube32.io events horizontalpodautoscalers.autoscaling ingresses.networking.k8s.io jobs.batch
    leases.coordination.k8s.io limitranges networkpolicies.networking.k8s.io persistentvolumeclaims
    poddisruptionbudgets.policy pods replicasets.apps resourcequotas rolebindings.rbac.authorization.k8s.io
    roles.rbac.authorization.k8s.io secrets serviceaccounts services statefulsets.apps
"""
CPU_QUOTAS = ("cpu", "limits.cpu", "requests.cpu")
_BYTE_QUOTAS = (
    *("memory", "limits.memory", "requests.memory", "requests.storage", f"requests.{PSRAM}"),
    *(f"{name}.storageclass.storage.k8s.io/requests.storage" for name in _STORAGE_CLASSES),
)
_COUNT_QUOTAS = (
    *("configmaps", "persistentvolumeclaims", "pods", "resourcequotas", "secrets", "services"),
    *(f"count/{name}" for name in _COUNTED_KINDS.split()),
    *(f"requests.{name}" for name in PERIPHERALS),
    *(f"{name}.storageclass.storage.k8s.io/persistentvolumeclaims" for name in _STORAGE_CLASSES),
)
_BOUNDS = "min|max|default|defaultRequest"
_RATIO = "maxLimitRequestRatio"


def _find_missing(path: str, *alternatives: str) -> Finder:
    return lambda obj: [path] if all(get_nested(obj, each) in (None, "") for each in (path, *alternatives)) else []


def _refuse_selector_of(*labels: str) -> Refusal:
    return refuse_if(
        "spec.selector",
        lambda selector: not set(labels).isdisjoint(list_selected_keys(selector)),
        f"kube32 sets {' and '.join(labels)} itself; select the pods by other labels",
    )


def _refuse_long_parts(pattern: str) -> Refusal:
    return refuse_if(
        pattern,
        lambda name: any(len(part) > _MAX_LABEL_LENGTH for part in name.split(".")),
        f"kube32 limits this name to {_MAX_LABEL_LENGTH} characters between dots; choose a shorter one",
    )


def _refuse_url_syntax(pattern: str) -> Refusal:
    return refuse_if(pattern, re.compile(r"[\x00-\x20\x7f?#]").search, "kube32 allows no space, ? or # here; remove it")


def has_default_rollout(strategy: JsonObject) -> bool:
    """Return whether a DaemonSet's `rollingUpdate` has only values that we fill in, and kube32 does not."""
    settings = strategy["rollingUpdate"].items()
    return all(value in (None, _DEFAULT_DAEMON_ROLLOUT.get(name)) for name, value in settings)


def _find_unused_rollout(strategy: JsonObject) -> list[str]:
    has_both = strategy.get("type") == "OnDelete" and strategy.get("rollingUpdate")
    return ["rollingUpdate"] if has_both and not has_default_rollout(strategy) else []


def _find_extra_claim_templates(spec: JsonObject) -> list[str]:
    templates = [path for path, _ in list_parts(spec, "volumeClaimTemplates[]")]
    has_claim_volume = bool(list_claim_volumes(get_nested(spec, "template.spec") or {}))
    return templates if has_claim_volume else templates[1:]


def _find_unmounted_claim_templates(spec: JsonObject) -> list[str]:
    mounted = {name for _, name in list_mounts(get_nested(spec, "template.spec") or {})}
    return [path for path, name in list_parts(spec, "volumeClaimTemplates[].metadata.name") if name not in mounted]


def _find_second_mounts_of_template(spec: JsonObject) -> list[str]:
    templates = [name for _, name in list_parts(spec, "volumeClaimTemplates[].metadata.name")]
    mounts = list_mounts(get_nested(spec, "template.spec") or {})
    return [f"template.spec.{path}" for path, name in mounts if name in templates[:1]][1:]


def _get_last_pod_name(stateful_set: JsonObject) -> str:
    count = get_nested(stateful_set, "spec.replicas") or 1
    last_ordinal = (get_nested(stateful_set, "spec.ordinals.start") or 0) + count - 1
    return f"{get_nested(stateful_set, 'metadata.name')}-{last_ordinal}"


def _find_bad_generated_claim_names(obj: JsonObject) -> list[str]:
    names = list_parts(obj, "spec.volumeClaimTemplates[].metadata.name")
    return [path for path, name in names if is_bad_claim_name(f"{name}-{_get_last_pod_name(obj)}")]


def _is_malformed_schedule(schedule: str) -> bool:
    """Return whether a schedule uses one of the liberties of Kubernetes' parser, such as `1,,2`, `+5` or `*-5`."""
    items = (item for field in schedule.split() for item in field.split(","))
    is_five_fields = len(schedule.split()) == 5
    return len(schedule) > _MAX_SCHEDULE_LENGTH or (is_five_fields and not all(map(_CRON_ITEM.fullmatch, items)))


def _has_no_date(schedule: str) -> bool:
    try:
        _, _, days, months, weekdays = expand_fields(schedule)
    except ValueError:
        return False  # Validation reports that.
    # If both kinds of day are restricted, either is enough, and every month has every weekday.
    has_date = any(day <= _MONTH_LENGTHS[month - 1] for month in months.values for day in days.values)
    return weekdays.wildcard and not has_date


def _find_repeated_metrics(spec: JsonObject) -> list[str]:
    metrics = list_parts(spec, "metrics[].resource.name")
    names = [name for _, name in metrics]
    return [path for index, (path, name) in enumerate(metrics) if name in names[:index]]


def _find_unused_fields(obj: JsonObject, *used: str) -> list[str]:
    return [name for name, value in obj.items() if name not in ("type", *used) and value is not None]


def _find_unused_targets(target: JsonObject) -> list[str]:
    return _find_unused_fields(target, "averageUtilization" if target.get("type") == "Utilization" else "averageValue")


def _find_unreadable_average(resource: JsonObject) -> list[str]:
    amount = get_nested(resource, "target.averageValue") or 0
    is_unreadable = (
        has_fraction_of_milli(amount) if resource.get("name") == "cpu" else parse_amount(amount) > MAX_UINT32
    )
    return ["target.averageValue"] if is_unreadable else []


def _iter_bounds(item: JsonObject, fields: str) -> Iterator[tuple[str, str, str]]:
    """Yield the path, the resource and the amount of each entry in some fields of a LimitRange's item."""
    for field, amounts in list_parts(item, fields):
        for name, amount in amounts.items():
            yield f"{field}[{name}]", resolve_alias(name), amount


def _find_unlimited_resources(item: JsonObject) -> list[str]:
    known = ("storage",) if item.get("type") == "PersistentVolumeClaim" else ("cpu", "memory", PSRAM)
    return [path for path, name, _ in _iter_bounds(item, f"{_BOUNDS}|{_RATIO}") if name not in known]


def _find_unusable_defaults(item: JsonObject) -> Iterator[str]:
    """Find the default limits of a container that are 0, or that exceed the item's own ratio."""
    if item.get("type") != "Container":
        return
    # Each field overrides those before it, as in Kubernetes' defaults.
    limits = {name: (path, amount) for path, name, amount in _iter_bounds(item, "max|default")}
    requests = {name: amount for _, name, amount in _iter_bounds(item, "max|default|defaultRequest")}
    ratios = {name: amount for _, name, amount in _iter_bounds(item, _RATIO)}
    for name, (path, limit) in limits.items():
        exceeds_ratio = name in ratios and (
            parse_nanos(limit) * parse_nanos(1) > parse_nanos(requests[name]) * parse_nanos(ratios[name])
        )
        if exceeds_ratio or (is_zero(limit) and name != PSRAM):
            yield path


_TEMPLATE = within("spec.template", TEMPLATE)
_JOB_SPEC = (
    *within("template", TEMPLATE),
    allow_only(
        "podFailurePolicy|successPolicy",
        reason="kube32 ends a Job only by its counts and its deadline; remove the field",
    ),
    allow_only("podReplacementPolicy", "Failed", reason="kube32 replaces a pod only once it has ended; use Failed"),
    allow_only("manualSelector|selector", False, reason="kube32 always generates a Job's selector; remove the field"),
    allow_only(
        "managedBy",
        "kubernetes.io/job-controller",
        reason="kube32 leaves no Job to another controller; remove the field",
    ),
    refuse_if(
        "activeDeadlineSeconds", lambda seconds: seconds == 0, "kube32 needs a deadline above 0; raise it, or remove it"
    ),
    Refusal(
        "",
        lambda spec: _find_missing("completions")(spec) if spec.get("completionMode") == "Indexed" else (),
        "kube32 has no default for an Indexed Job; set it",
    ),
)
_CRON_JOB = (
    *within("spec.jobTemplate.spec", _JOB_SPEC),
    refuse_if("metadata.name", lambda name: "." in name, "kube32 allows no dot in a CronJob's name; use a dash"),
    refuse_if(
        "spec.schedule",
        lambda schedule: schedule.strip().startswith("@every"),
        "kube32 has no @every; use five cron fields, such as */5 * * * *",
    ),
    refuse_if(
        "spec.schedule",
        _is_malformed_schedule,
        f"kube32 reads only lists of *, N, N-M and /STEP, of {_MAX_SCHEDULE_LENGTH} characters in all; simplify it",
    ),
    refuse_if("spec.schedule", _has_no_date, "kube32 needs a date that exists; to never run, set spec.suspend"),
    allow_only(
        "spec.jobTemplate.metadata.finalizers|ownerReferences",
        reason="kube32 copies only labels and annotations to a CronJob's Jobs; remove the field",
    ),
    refuse_keys(
        "spec.jobTemplate.spec.template.metadata.labels",
        _JOB_POD_LABELS.__contains__,
        "kube32 sets this label for each Job; remove it",
    ),
)
_CLAIM_SPEC = (
    refuse_if(
        "storageClassName",
        lambda name: name not in _STORAGE_CLASSES,
        f"kube32 has only the classes {' and '.join(_STORAGE_CLASSES)}; use one, or remove the field",
    ),
    refuse_if(
        "accessModes",
        lambda modes: modes not in (["ReadWriteOnce"], ["ReadWriteOncePod"]),
        "kube32 keeps a claim on one board; use either ReadWriteOnce or ReadWriteOncePod",
    ),
    allow_only("volumeMode", "Filesystem", reason="kube32 has no block volumes; remove the field"),
    allow_only(
        "dataSource|dataSourceRef|selector|volumeAttributesClassName|volumeName",
        reason="kube32 gives each claim a new, empty directory; remove the field",
    ),
    allow_only("resources.limits", {}, reason="kube32 reads only a claim's requests.storage; remove the field"),
    refuse_keys(
        "resources.requests", lambda name: name != "storage", "kube32 reads only a claim's requests.storage; remove it"
    ),
)
_STATEFUL_SET_SPEC = (
    *within("volumeClaimTemplates[].spec", _CLAIM_SPEC),
    Refusal("", _find_missing("serviceName"), "kube32 requires a governing Service; name one"),
    allow_only("template.spec.nodeName", reason="kube32 schedules each pod of a StatefulSet; use a nodeSelector"),
    Refusal("", _find_extra_claim_templates, ONE_CLAIM),
    Refusal("", _find_unmounted_claim_templates, "kube32 requires a mount of this claim; add it to volumeMounts"),
    Refusal("", _find_second_mounts_of_template, "kube32 gives a pod only one mount; remove the others"),
    allow_only(
        "persistentVolumeClaimRetentionPolicy.whenDeleted|whenScaled",
        "Retain",
        reason="kube32 never deletes the claims of a StatefulSet; use Retain",
    ),
    allow_only(
        "volumeClaimTemplates[].metadata.finalizers|ownerReferences|deletionTimestamp|deletionGracePeriodSeconds",
        reason="kube32 never deletes the claims of a StatefulSet; remove the field",
    ),
    refuse_if("revisionHistoryLimit", lambda limit: limit < 0, "kube32 has no unlimited history; set 0 or more"),
    refuse_if(
        "updateStrategy.rollingUpdate.maxUnavailable",
        lambda amount: not _POSITIVE_AMOUNT.fullmatch(str(amount)),
        "kube32 replaces at least one pod at a time; set 1 or more, or 1% to 100%",
    ),
)
_STATEFUL_SET = (
    *_TEMPLATE,
    *within("spec", _STATEFUL_SET_SPEC),
    _refuse_selector_of(*_STATEFUL_POD_LABELS),
    Refusal("", _find_bad_generated_claim_names, BAD_CLAIM_NAME),
    Refusal(
        "",
        lambda obj: ["metadata.name"] if len(_get_last_pod_name(obj)) > _MAX_LABEL_LENGTH else (),
        f"kube32 limits the names of a StatefulSet's pods to {_MAX_LABEL_LENGTH} characters; choose a shorter one",
    ),
)
_ONLY_RESOURCE_METRICS = "kube32 scales only by the CPU and memory of pods; use a Resource metric of cpu or memory"
_AUTOSCALER_SPEC = (
    allow_only("metrics[].type", "Resource", reason=_ONLY_RESOURCE_METRICS),
    allow_only("metrics[].resource.name", "cpu", "memory", reason=_ONLY_RESOURCE_METRICS),
    Refusal("", _find_repeated_metrics, "kube32 allows one metric for each resource; remove this one"),
    allow_only(
        "metrics[].resource.target.type",
        "Utilization",
        "AverageValue",
        reason="kube32 has only the targets Utilization and AverageValue; use one",
    ),
    Refusal(
        "metrics[].resource.target", _find_unused_targets, "kube32 allows only the field of this type; remove this"
    ),
    Refusal("metrics[].resource", _find_unreadable_average, "kube32 needs whole millicores, or under 4Gi; change it"),
    refuse_if(
        "behavior.scaleUp|scaleDown.tolerance", has_fraction_of_milli, "kube32 reads only three decimals; round it"
    ),
    allow_only(
        "scaleTargetRef.kind",
        *("Deployment", "ReplicaSet", "StatefulSet"),
        reason="kube32 scales only a Deployment, ReplicaSet or StatefulSet; name one",
    ),
    allow_only("scaleTargetRef.apiVersion", "apps/v1", reason="kube32 scales only the workloads of apps/v1; use that"),
    refuse_if(
        "scaleTargetRef.name",
        lambda name: name and validate_dns1123_subdomain(name),
        "kube32 needs a name that a workload can have; correct it",
    ),
    _refuse_long_parts("scaleTargetRef.name"),
)
_QUOTA = (
    allow_only("spec.scopes|scopeSelector", reason="kube32 applies a quota to every pod; remove the field"),
    Refusal(
        "",
        lambda quota: () if get_nested(quota, "spec.hard") else ["spec.hard"],
        "kube32 requires a limit for at least one resource; add one",
    ),
    refuse_keys(
        "spec.hard",
        lambda name: resolve_alias(name) not in (*CPU_QUOTAS, *_BYTE_QUOTAS, *_COUNT_QUOTAS),
        "kube32 has no quota for this resource; remove the entry",
    ),
    refuse_if(
        "spec.hard.*",
        has_fraction,
        "kube32 counts this only in whole numbers; round it",
        keys=lambda name: resolve_alias(name) in _COUNT_QUOTAS,
    ),
)
_LIMIT = (
    allow_only(
        "type",
        *("Container", "Pod", "PersistentVolumeClaim"),
        reason="kube32 limits only a Container, Pod or PersistentVolumeClaim; remove the item",
    ),
    refuse_if(
        "",
        lambda item: not any(amounts for _, amounts in list_parts(item, f"{_BOUNDS}|{_RATIO}")),
        "kube32 requires at least one limit in each item; add one, or remove the item",
    ),
    Refusal(
        "",
        _find_unlimited_resources,
        "kube32 limits only the CPU, memory and PSRAM of pods, and the storage of claims; remove the entry",
    ),
    Refusal(
        "",
        lambda item: _find_unused_fields(item, "min", "max") if item.get("type") == "PersistentVolumeClaim" else (),
        "kube32 limits a claim only by min and max; remove the field",
    ),
    Refusal(f"{_BOUNDS}|{_RATIO}", find_second_spellings, "kube32 takes this for esp32.io/psram; keep one"),
    refuse_if(
        f"{_BOUNDS}.*",
        lambda amount: parse_amount(amount) > MAX_UINT32,
        "kube32 gives a pod less than 4Gi; lower the amount",
        keys=lambda name: name != "storage",
    ),
    Refusal(
        "", _find_unusable_defaults, f"kube32 needs a default limit that is above 0, and within {_RATIO}; change it"
    ),
)

_REFUSALS: Mapping[GroupResource, Iterable[Refusal]] = {
    PODS: POD,
    DEPLOYMENTS: (*_TEMPLATE, _refuse_selector_of("pod-template-hash")),
    REPLICA_SETS: (*_TEMPLATE, _refuse_long_parts("metadata.name")),
    DAEMONSETS: (
        *_TEMPLATE,
        _refuse_selector_of(_REVISION_LABEL),
        Refusal(
            "spec.updateStrategy",
            _find_unused_rollout,
            "kube32 allows no rollingUpdate beside the type OnDelete; remove it",
        ),
    ),
    STATEFUL_SETS: _STATEFUL_SET,
    JOBS: within("spec", _JOB_SPEC),
    CRON_JOBS: _CRON_JOB,
    CLAIMS: (*within("spec", _CLAIM_SPEC), refuse_if("metadata.name", is_bad_claim_name, BAD_CLAIM_NAME)),
    AUTOSCALERS: within("spec", _AUTOSCALER_SPEC),
    BUDGETS: (
        Refusal(
            "",
            _find_missing("spec.minAvailable", "spec.maxUnavailable"),
            "kube32 requires minAvailable or maxUnavailable; set one",
        ),
    ),
    QUOTAS: _QUOTA,
    LIMIT_RANGES: (
        *within("spec.limits[]", _LIMIT),
        Refusal(
            "",
            lambda obj: () if get_nested(obj, "spec.limits") else ["spec.limits"],
            "kube32 requires at least one item; add one",
        ),
    ),
    SERVICE_ACCOUNTS: (
        allow_only(
            "automountServiceAccountToken",
            False,
            reason="kube32 gives no pod a token; set it to false, and let clients request their tokens",
        ),
        allow_only("secrets|imagePullSecrets", reason="kube32 links no Secrets to an account; remove the field"),
        _refuse_long_parts("metadata.name"),
    ),
    ROLES: (
        _refuse_url_syntax("metadata.name"),
        refuse_if(
            "rules[].verbs|resources|resourceNames[]", lambda name: not name, "kube32 allows no empty name; remove it"
        ),
    ),
    ROLE_BINDINGS: (
        _refuse_url_syntax("metadata|roleRef.name"),
        allow_only("roleRef.kind", "Role", reason="kube32 has no ClusterRoles; bind a Role"),
        Refusal("", _find_missing("roleRef.apiGroup"), f"kube32 has no default for this; set {ROLE_BINDINGS[0]}"),
        allow_only("subjects[].kind", "ServiceAccount", reason="kube32 has no users or groups; name a ServiceAccount"),
        _refuse_long_parts("subjects[].name"),
        refuse_if(
            "subjects[].namespace",
            lambda name: name and validate_dns1123_label(name),
            "kube32 needs a name that a namespace can have; correct it",
        ),
    ),
    NETWORK_POLICIES: (
        refuse_if("spec.policyTypes", lambda types: len(set(types)) < len(types), "kube32 allows each once; keep one"),
    ),
    LEASES: (allow_only("metadata.finalizers", reason="kube32 holds back no Lease; remove the field"),),
}


@cache
def _build_rules(resource: GroupResource) -> RuleTree:
    return RuleTree((*FINALIZERS, *_REFUSALS.get(resource, ())))


def find_refusals(resource: GroupResource, obj: JsonObject, old: JsonObject | None) -> dict[str, str]:
    """Return the reason for each refused field that a write adds to `old`, the stored object, by the field's path."""
    rules = _build_rules(resource)
    refused = rules.find(obj)
    if old is None:
        return refused
    # The server's defaults are in the stored object, and one from a snapshot must stay editable.
    for path in rules.find(old) if refused else ():
        refused.pop(path, None)
    if resource == PODS and "metadata" in obj:
        refused |= _find_changed_pod_metadata(obj, old)
    return refused


def _find_changed_pod_metadata(pod: JsonObject, old: JsonObject) -> dict[str, str]:
    refused = {
        f"metadata.annotations[{name}]": "kube32 lets only its scheduler change this annotation; leave it as it is"
        for name in VOLUME_ANNOTATIONS
        if get_annotations(pod).get(name) != get_annotations(old).get(name)
    }
    owner = get_controller_of(old)
    if owner is not None and owner["kind"] == "StatefulSet":
        changed = [name for name in _STATEFUL_POD_LABELS if get_labels(pod).get(name) != get_labels(old).get(name)]
        paths = [f"metadata.labels[{name}]" for name in changed]
        if get_nested(get_controller_of(pod), "uid") != owner["uid"]:
            paths.append("metadata.ownerReferences")
        refused |= dict.fromkeys(paths, "kube32 keeps the identity of a StatefulSet's pod; leave it as it is")
    return refused
