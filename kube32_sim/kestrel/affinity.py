"""Evaluate pod affinity and symmetric anti-affinity from counts updated on every bind and unbind.

This avoids scanning all pods for each scheduling decision. Pods with equal labels share a `LabelSet`, and terms with
equal selectors share a `SelectorEntry`. Both count their pods by zone and node. A selector and a label set are compared
only once, when the later of the two is first indexed.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain

from kube32_sim.kestrel.filters import selector_matches
from kube32_sim.kestrel.models import NODE, TOPOLOGIES, ZONE, Labels, LabelTest, Node, PodSpec, Term

REASON_AFFINITY = "node(s) didn't match pod affinity rules"
REASON_ANTI_AFFINITY = "node(s) didn't match pod anti-affinity rules"
REASON_EXISTING_ANTI_AFFINITY = "node(s) didn't satisfy existing pods anti-affinity rules"


class TopologyCounts:
    """Counts of bound pods by zone and node. Zones and nodes without pods are omitted."""

    __slots__ = ("total", "zones")

    def __init__(self) -> None:
        self.total = 0
        self.zones: dict[str, dict[str, int]] = {}

    def add(self, zone: str, node: str, count: int = 1) -> None:
        self.total += count
        nodes = self.zones.get(zone)
        if nodes is None:
            self.zones[zone] = {node: count}
        else:
            nodes[node] = nodes.get(node, 0) + count

    def remove(self, zone: str, node: str) -> None:
        self.total -= 1
        nodes = self.zones[zone]
        if nodes[node] > 1:
            nodes[node] -= 1
            return
        del nodes[node]
        if not nodes:
            del self.zones[zone]

    def merge(self, other: TopologyCounts) -> None:
        for zone, nodes in other.zones.items():
            for node, count in nodes.items():
                self.add(zone, node, count)

    def has_pod_in_domain(self, topology: str, node: Node) -> bool:
        """Return whether a counted pod is in the node's topology domain."""
        nodes = self.zones.get(node.zone)
        return nodes is not None and (topology == ZONE or node.name in nodes)

    def select(self, topology: str, nodes: Iterable[Node], *, occupied: bool) -> list[Node]:
        """Return the nodes whose topology domain contains a counted pod or, if `occupied` is false, contains none."""
        zones = self.zones
        if topology == ZONE:
            return [node for node in nodes if (node.zone in zones) is occupied]
        return [node for node in nodes if (node.name in zones.get(node.zone, ())) is occupied]

    def iter_nodes(self) -> Iterator[str]:
        return chain.from_iterable(self.zones.values())


class SelectorEntry:
    """A label selector, with counts of the bound pods that match it or use it in an anti-affinity term."""

    __slots__ = ("anti_affinity_counts", "counts", "match", "test")

    def __init__(self, match: Labels, test: LabelTest | None) -> None:
        self.match = match
        self.test = test
        self.counts = TopologyCounts()
        self.anti_affinity_counts = {topology: TopologyCounts() for topology in TOPOLOGIES}

    def selects(self, label_set: LabelSet) -> bool:
        return selector_matches(self.match, label_set.labels) and (self.test is None or self.test(label_set.labels))


class LabelSet:
    """A distinct set of labels, with counts of the pods that have it and the selectors that match it."""

    __slots__ = ("counts", "labels", "selected_by")

    def __init__(self, labels: Labels) -> None:
        self.labels = dict(labels)
        self.counts = TopologyCounts()
        self.selected_by: list[SelectorEntry] = []


@dataclass(frozen=True, slots=True, eq=False)
class AffinityTerm:
    """A pod affinity term. `matches_self` is true if the pod's own labels match the term."""

    topology: str
    selected: SelectorEntry
    matches_self: bool

    def depends_only_on(self, node: Node) -> bool:
        """Return whether `node` is the only node in its topology domain with pods that match this term."""
        counts = self.selected.counts.zones.get(node.zone, {})
        return node.name in counts and (self.topology == NODE or len(counts) == 1)

    @property
    def is_satisfied_anywhere(self) -> bool:
        """Whether the term matches the pod itself but no bound pod. Such a first replica may run on any node."""
        return self.matches_self and not self.selected.counts.total


@dataclass(frozen=True, slots=True, eq=False)
class PodAffinityInfo:
    """A pod's indexed labels and affinity terms. Pods with equal labels and terms share one instance."""

    label_set: LabelSet
    affinity_terms: tuple[AffinityTerm, ...]
    anti_affinity_terms: tuple[tuple[str, SelectorEntry], ...]


@dataclass(frozen=True, slots=True)
class AffinityFilter:
    """The affinity constraints that currently apply to a pod.

    `blocked` holds (topology, pods to avoid, reason), and `required` holds (topology, pods to co-locate with).
    """

    affinity_info: PodAffinityInfo
    blocked: list[tuple[str, TopologyCounts, str]]
    required: list[tuple[str, TopologyCounts]]

    def find_rejection_reason(self, node: Node) -> str:
        """Return the reason for rejecting a node, or "" if it passes."""
        for topology, counts in self.required:
            if not counts.has_pod_in_domain(topology, node):
                return REASON_AFFINITY
        for topology, counts, reason in self.blocked:
            if counts.has_pod_in_domain(topology, node):
                return reason
        return ""

    def select(self, nodes: Iterable[Node]) -> Iterable[Node]:
        """Return the nodes that satisfy the inter-pod affinity and anti-affinity rules."""
        for topology, counts in self.required:
            nodes = counts.select(topology, nodes, occupied=True)
        for topology, counts, _ in self.blocked:
            nodes = counts.select(topology, nodes, occupied=False)
        return nodes

    def conflicts_with(self, other: PodAffinityInfo) -> bool:
        """Return whether this filter's pod has anti-affinity to the pod `other`, or the reverse."""
        anti_terms = self.affinity_info.anti_affinity_terms
        matching_selectors = self.affinity_info.label_set.selected_by
        return any(selector in other.label_set.selected_by for _, selector in anti_terms) or any(
            selector in matching_selectors for _, selector in other.anti_affinity_terms
        )


class AffinityIndex:
    """Index of bound pods by label set and selector.

    Entries are never evicted, so memory grows with the number of distinct label sets and terms.
    """

    def __init__(self) -> None:
        self._infos: dict[tuple[Labels, tuple[Term, ...], tuple[Term, ...]], PodAffinityInfo] = {}
        self._label_sets: dict[Labels, LabelSet] = {}
        self._by_label: dict[tuple[str, str], list[LabelSet]] = {}
        self._selectors: dict[tuple[Labels, LabelTest | None], SelectorEntry] = {}
        self._selectors_by_label: dict[tuple[str, str] | None, list[SelectorEntry]] = {}

    def get_info(self, spec: PodSpec) -> PodAffinityInfo:
        """Return the shared affinity information for a pod spec, indexing it on first use."""
        key = (spec.labels, spec.affinity_terms, spec.anti_terms)
        info = self._infos.get(key)
        if info is None:
            label_set = self._intern_labels(spec.labels)
            selectors = ((term.topology, self._intern_selector(term)) for term in spec.affinity_terms)
            terms = (AffinityTerm(topology, entry, entry.selects(label_set)) for topology, entry in selectors)
            anti_terms = tuple((term.topology, self._intern_selector(term)) for term in spec.anti_terms)
            info = self._infos[key] = PodAffinityInfo(label_set, tuple(terms), anti_terms)
        return info

    def _intern_labels(self, labels: Labels) -> LabelSet:
        label_set = self._label_sets.get(labels)
        if label_set is None:
            label_set = self._label_sets[labels] = LabelSet(labels)
            for item in labels:
                self._by_label.setdefault(item, []).append(label_set)
            for key in (None, *labels):
                candidates = self._selectors_by_label.get(key, ())
                label_set.selected_by += (entry for entry in candidates if entry.selects(label_set))
        return label_set

    def _intern_selector(self, term: Term) -> SelectorEntry:
        match = term.match
        entry = self._selectors.get((match, term.test))
        if entry is None:
            entry = self._selectors[match, term.test] = SelectorEntry(match, term.test)
            rarest = min(match, key=lambda item: len(self._selectors_by_label.get(item, ())), default=None)
            self._selectors_by_label.setdefault(rarest, []).append(entry)
            for label_set in self._find_candidates(match):
                if entry.selects(label_set):
                    label_set.selected_by.append(entry)
                    entry.counts.merge(label_set.counts)
        return entry

    def _find_candidates(self, match: Labels) -> Iterable[LabelSet]:
        """Return a superset of the label sets that a selector matches."""
        if not match:
            return self._label_sets.values()
        return min((self._by_label.get(item, []) for item in match), key=len)

    def add(self, affinity_info: PodAffinityInfo, node: Node) -> None:
        zone = node.zone
        name = node.name
        affinity_info.label_set.counts.add(zone, name)
        for selected in affinity_info.label_set.selected_by:
            selected.counts.add(zone, name)
        for topology, selector in affinity_info.anti_affinity_terms:
            selector.anti_affinity_counts[topology].add(zone, name)

    def remove(self, affinity_info: PodAffinityInfo, node: Node) -> None:
        zone = node.zone
        name = node.name
        affinity_info.label_set.counts.remove(zone, name)
        for selected in affinity_info.label_set.selected_by:
            selected.counts.remove(zone, name)
        for topology, selector in affinity_info.anti_affinity_terms:
            selector.anti_affinity_counts[topology].remove(zone, name)


def build_affinity_filter(affinity_info: PodAffinityInfo) -> AffinityFilter | None:
    """Return the affinity constraints that currently restrict a pod, or None if there are none."""
    blocked = [
        (topology, selector.counts, REASON_ANTI_AFFINITY)
        for topology, selector in affinity_info.anti_affinity_terms
        if selector.counts.total
    ]
    for selected in affinity_info.label_set.selected_by:
        for topology, counts in selected.anti_affinity_counts.items():
            if counts.total:
                blocked.append((topology, counts, REASON_EXISTING_ANTI_AFFINITY))
    required = [
        (term.topology, term.selected.counts) for term in affinity_info.affinity_terms if not term.is_satisfied_anywhere
    ]
    return AffinityFilter(affinity_info, blocked, required) if blocked or required else None


def satisfies_affinity(affinity_info: PodAffinityInfo, node: Node) -> bool:
    """Return whether placing the pod on the node satisfies all affinity and anti-affinity terms."""
    rules = build_affinity_filter(affinity_info)
    return rules is None or not rules.find_rejection_reason(node)


def find_affinity_sensitive_nodes(affinity: AffinityFilter) -> set[str]:
    """Return the names of the nodes on which evicting pods could change the result of the affinity filter."""
    sensitive: set[str] = set()
    for topology, counts in [(topology, counts) for topology, counts, _ in affinity.blocked] + affinity.required:
        if topology == NODE:
            sensitive.update(counts.iter_nodes())
        else:
            sensitive.update(next(iter(nodes)) for nodes in counts.zones.values() if len(nodes) == 1)
    return sensitive
