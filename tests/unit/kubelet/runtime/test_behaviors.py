"""A BehaviorSet finds the behavior that trying each in name order would find."""

from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.kubelet.runtime.behaviors import BehaviorSet

NAMES = st.sampled_from(["a", "b"])
PATTERNS = st.sampled_from(["", "a", "b", "*", "[ab]"])
SELECTORS = st.sampled_from(["", "x=a", "x=b", "x=a,y=b", "x=a,x=b", "x in (a,b)", "x!=a", "!y"])
LABELS = st.dictionaries(st.sampled_from(["x", "y"]), NAMES)
MATCHES = st.fixed_dictionaries(
    {},
    optional={
        "image": st.sampled_from(["a", "a:1", "a:*", "a*", "*:1", "a[:]1", "host:5000/a:*"]),
        "container": PATTERNS,
        "node": PATTERNS,
        "namespace": NAMES,
        "labelSelector": SELECTORS,
        "nodeSelector": SELECTORS,
    },
)
EVENTS = st.tuples(st.sampled_from(["ADDED", "MODIFIED", "DELETED"]), st.sampled_from("pqrstu"), MATCHES)
PODS = st.fixed_dictionaries(
    {
        "metadata": st.fixed_dictionaries({"namespace": NAMES}, optional={"labels": LABELS}),
        "spec": st.fixed_dictionaries({}, optional={"nodeName": NAMES}),
    }
)
CONTAINERS = st.fixed_dictionaries({"name": NAMES, "image": st.sampled_from(["a", "a:1", "b:1", "host:5000/a:1"])})


@given(st.lists(EVENTS, max_size=12), PODS, CONTAINERS, LABELS)
def test_find_returns_the_first_match_by_name(events, pod, container, node_labels):
    behaviors = BehaviorSet()
    for event_type, name, match in events:
        behaviors.apply_event(event_type, {"metadata": {"name": name}, "spec": {"match": match}})
        expected = next((each for each in behaviors if each.matches(pod, container, node_labels)), None)
        assert behaviors.find(pod, container, node_labels) is expected
