"""Find the selectors that match an object's labels, without trying all others."""

from collections.abc import Hashable
from itertools import count

from kube32_sim.apimachinery.selectors import Labels, LabelSelector

_Bucket = tuple[str, tuple[str, str] | None]  # a namespace, and a label that its selectors require, if any


class SelectorIndex[K: Hashable]:
    """Label selectors by key, such as those of all Services."""

    def __init__(self) -> None:
        self._buckets: dict[_Bucket, dict[K, LabelSelector]] = {}
        self._bucket_by_key: dict[K, _Bucket] = {}
        self._positions: dict[K, int] = {}
        self._counter = count()

    def put(self, key: K, namespace: str, selector: LabelSelector) -> None:
        position = self._positions.get(key)
        self.discard(key)
        # The selectors of one chart share most of their labels, so choose the one that tells them apart.
        choices: list[_Bucket] = [(namespace, label) for label in selector.list_required_labels()]
        bucket = min(choices, key=lambda each: len(self._buckets.get(each, ())), default=(namespace, None))
        self._buckets.setdefault(bucket, {})[key] = selector
        self._bucket_by_key[key] = bucket
        self._positions[key] = next(self._counter) if position is None else position

    def discard(self, key: K) -> None:
        if bucket := self._bucket_by_key.pop(key, None):
            del self._positions[key], self._buckets[bucket][key]
            if not self._buckets[bucket]:
                del self._buckets[bucket]

    def match(self, namespace: str, labels: Labels) -> list[K]:
        """Return the keys of a namespace's selectors that match, in the order in which the keys were added."""
        if not self._buckets:
            return []
        buckets = (self._buckets.get((namespace, label), {}) for label in (None, *labels.items()))
        keys = [key for bucket in buckets for key, selector in bucket.items() if selector.matches(labels)]
        return sorted(keys, key=self._positions.__getitem__)
