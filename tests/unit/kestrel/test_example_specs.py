"""Test the validation of node and pod specs."""

import pytest

from tests.unit.kestrel.shorthand import last

NODE = {"cpu": 10, "mem": 10, "zone": "a"}
POD = {"requests": {"cpu": 1, "mem": 1}}
NOT_INT = [True, False, None, 1.0, "1", [], {}]
NOT_STR = [None, True, 1, 1.5, [], {}, ["x"]]
NOT_LABELS = [None, [], "x", 0, *({"key": value} for value in NOT_STR)]
NOT_LIST = [None, {}, "x", 0, True]


def add(spec):
    return last(["add_node", "n", spec])


def submit(spec):
    return last(["add_node", "n", NODE], ["submit", "p", spec])


def is_invalid_node(spec):
    return add(spec) == "error: invalid node spec"


def is_invalid_pod(spec):
    return submit(spec) == "error: invalid pod spec"


def without(spec, key):
    return {other: value for other, value in spec.items() if other != key}


# Nodes


@pytest.mark.parametrize(
    "overrides",
    [
        {},
        {"cpu": 1},
        {"mem": 10**30},
        {"labels": {}},
        {"labels": {"": ""}},
        {"taints": []},
        {"taints": [{"key": "k", "effect": "NoSchedule"}]},
        {"taints": [{"key": "k", "value": "", "effect": "NoExecute"}]},
    ],
)
def test_valid_node_spec_is_accepted(overrides):
    assert add({**NODE, **overrides}) is True


@pytest.mark.parametrize("spec", [None, [], "n", 1, {}, *(without(NODE, key) for key in NODE)])
def test_node_without_required_keys_is_rejected(spec):
    assert is_invalid_node(spec)


def test_unknown_node_key_is_rejected():
    assert is_invalid_node({**NODE, "Labels": {}})


@pytest.mark.parametrize("key", ["cpu", "mem"])
@pytest.mark.parametrize("value", [0, -1, *NOT_INT])
def test_capacity_must_be_positive_integer(key, value):
    assert is_invalid_node({**NODE, key: value})


@pytest.mark.parametrize("zone", ["", *NOT_STR])
def test_zone_must_be_non_empty_string(zone):
    assert is_invalid_node({**NODE, "zone": zone})


@pytest.mark.parametrize("labels", NOT_LABELS)
def test_labels_must_be_string_map(labels):
    assert is_invalid_node({**NODE, "labels": labels})
    assert is_invalid_pod({**POD, "labels": labels})


@pytest.mark.parametrize("taints", [*NOT_LIST, [None], [[]], ["k"], [{}]])
def test_taints_must_be_list_of_objects(taints):
    assert is_invalid_node({**NODE, "taints": taints})


@pytest.mark.parametrize(
    "change",
    [
        *({"key": value} for value in ["", *NOT_STR]),
        *({"value": value} for value in NOT_STR),
        *({"effect": value} for value in ["", "noschedule", "PreferNoSchedule", *NOT_STR]),
        {"operator": "Equal"},
    ],
)
def test_invalid_taint_is_rejected(change):
    taint = {"key": "k", "value": "v", "effect": "NoSchedule"}
    assert is_invalid_node({**NODE, "taints": [taint, {**taint, **change}]})


@pytest.mark.parametrize("key", ["key", "effect"])
def test_taints_need_key_and_effect(key):
    assert is_invalid_node({**NODE, "taints": [without({"key": "k", "effect": "NoSchedule"}, key)]})


# Pods


@pytest.mark.parametrize(
    "overrides",
    [
        {},
        {"requests": {"cpu": 0, "mem": 0}},
        {"limits": {}},
        {"limits": {"cpu": 1}},
        {"limits": {"mem": 10**30}},
        {"priority": -(10**30)},
        {"priority": 0},
        {"selector": {}},
        {"labels": {"": ""}},
        {"tolerations": []},
        {"affinity": {}},
        {"affinity": {"pod_affinity": []}},
        {"affinity": {"pod_affinity": [], "pod_anti_affinity": [{"match": {}, "topology": "node"}]}},
        {"preemption": "PreemptLowerPriority"},
        {"preemption": "Never"},
    ],
)
def test_valid_pod_spec_is_accepted(overrides):
    assert submit({**POD, **overrides}) == "n"


@pytest.mark.parametrize("spec", [None, [], "p", 1, {}, {"labels": {}}])
def test_pod_without_requests_is_rejected(spec):
    assert is_invalid_pod(spec)


@pytest.mark.parametrize("key", ["request", "Labels", "zone", "affinities", ""])
def test_unknown_pod_key_is_rejected(key):
    assert is_invalid_pod({**POD, key: {}})


@pytest.mark.parametrize(
    "requests",
    [
        *NOT_LIST,
        [],
        {"cpu": 1},
        {"mem": 1},
        {"cpu": 1, "mem": 1, "gpu": 1},
        *({"cpu": value, "mem": 1} for value in [-1, *NOT_INT]),
        *({"cpu": 1, "mem": value} for value in [-1, *NOT_INT]),
    ],
)
def test_requests_must_be_non_negative_cpu_and_mem(requests):
    assert is_invalid_pod({"requests": requests})
    assert is_invalid_pod({"requests": requests, "limits": {"cpu": 5, "mem": 5}})


@pytest.mark.parametrize(
    "limits",
    [
        *NOT_LIST[:1],
        [],
        "x",
        {"cpu": 0},
        {"mem": 0},
        {"cpu": 5, "mem": 0},
        {"gpu": 5},
        *({"cpu": value} for value in NOT_INT),
        *({"mem": value} for value in NOT_INT),
    ],
)
def test_invalid_limits_are_rejected(limits):
    assert is_invalid_pod({**POD, "limits": limits})


@pytest.mark.parametrize("priority", NOT_INT)
def test_priority_must_be_integer(priority):
    assert is_invalid_pod({**POD, "priority": priority})


@pytest.mark.parametrize("selector", NOT_LABELS)
def test_selector_must_be_string_map(selector):
    assert is_invalid_pod({**POD, "selector": selector})


@pytest.mark.parametrize("preemption", ["", "never", "PreemptEqualPriority", *NOT_STR])
def test_unknown_preemption_policy_is_rejected(preemption):
    assert is_invalid_pod({**POD, "preemption": preemption})


@pytest.mark.parametrize("tolerations", [*NOT_LIST, [None], [[]], ["k"], [{"operator": "Exists"}, {}]])
def test_tolerations_must_be_list_of_objects(tolerations):
    assert is_invalid_pod({**POD, "tolerations": tolerations})


@pytest.mark.parametrize(
    "toleration",
    [
        {"operator": "Exists"},
        {"operator": "Exists", "key": "", "value": "", "effect": ""},
        {"operator": "Exists", "key": "k", "effect": "NoExecute"},
        {"key": "k"},
        {"operator": "Equal", "key": "k", "value": "", "effect": "NoSchedule"},
    ],
)
def test_valid_toleration_is_accepted(toleration):
    assert submit({**POD, "tolerations": [toleration]}) == "n"


@pytest.mark.parametrize(
    "toleration",
    [
        {},
        {"key": ""},
        {"operator": "Equal"},
        {"value": "v", "effect": "NoSchedule"},
        {"operator": "Exists", "value": "v"},
        {"operator": "Exists", "key": "k", "value": "v"},
        {"key": "k", "seconds": 1},
        {"key": "k", "operator": ""},
        {"key": "k", "operator": "exists"},
        {"key": "k", "effect": "PreferNoSchedule"},
        *({"operator": "Exists", "key": value} for value in NOT_STR),
        *({"key": "k", "value": value} for value in NOT_STR),
        *({"key": "k", "operator": value} for value in NOT_STR),
        *({"key": "k", "effect": value} for value in NOT_STR),
    ],
)
def test_invalid_toleration_is_rejected(toleration):
    assert is_invalid_pod({**POD, "tolerations": [toleration]})


@pytest.mark.parametrize("affinity", [None, [], "x", {"node_affinity": []}])
def test_invalid_affinity_object_is_rejected(affinity):
    assert is_invalid_pod({**POD, "affinity": affinity})


@pytest.mark.parametrize("kind", ["pod_affinity", "pod_anti_affinity"])
@pytest.mark.parametrize(
    "terms",
    [
        *NOT_LIST,
        [None],
        [[]],
        [{}],
        [{"match": {}}],
        [{"topology": "node"}],
        [{"match": {}, "topology": "node", "weight": 1}],
        *([{"match": labels, "topology": "node"}] for labels in NOT_LABELS),
        *([{"match": {}, "topology": topology}] for topology in ["", "host", "Zone", *NOT_STR]),
    ],
)
def test_invalid_affinity_term_is_rejected(kind, terms):
    assert is_invalid_pod({**POD, "affinity": {kind: terms}})


def test_invalid_specs_change_nothing():
    operations = [["add_node", "n", {}], ["add_node", "n", NODE], ["submit", "p", {}], ["submit", "p", POD]]
    assert last(*operations, ["events", 9]) == ["bind p n"]
