"""Define the etcd key layout. Simulators with different prefixes can share one etcd.

    PREFIX/format                       version of this layout
    PREFIX/opened                       written whenever a process loads or reloads its cache
    PREFIX/objects/GROUP/PLURAL/KEY     an object, as JSON without apiVersion, kind and resourceVersion
    PREFIX/head                         the cluster ID, rewritten by every write of an object, for consistent reads
    PREFIX/guards/SUBJECT               rewritten by every guarded write on the subject
    PREFIX/leader                       the current leader's term
    PREFIX/private/NAME                 shared data that is not an API object
    PREFIX/clock                        a time that releases before 3.0.0 wrote, and that is ignored

The group "" is stored as `core`. Custom groups cannot collide with it because their names contain a dot.
"""

from kube32_sim.apimachinery.types import GroupResource

FORMAT_VERSION = b"1"
CORE_GROUP = "core"
ORIGIN = "origin"  # private key with a random cluster ID, used to detect that etcd's data was replaced


class KeyLayout:
    """Builds and parses the keys under a prefix, which has a leading slash and no trailing slash."""

    def __init__(self, prefix: str) -> None:
        root = f"{prefix}/".encode()
        self.root = root
        self.end = root[:-1] + b"0"  # "0" follows "/"
        self.format = root + b"format"
        self.opened = root + b"opened"
        self.origin = self.build_private_key(ORIGIN)
        self.head = root + b"head"
        self.leader = root + b"leader"
        self.objects = root + b"objects/"
        self.guards = root + b"guards/"
        self._group_resources: dict[str, GroupResource] = {}
        self._roots: dict[GroupResource, bytes] = {}

    def build_private_key(self, name: str) -> bytes:
        return self.root + b"private/" + name.encode()

    def build_guard_key(self, subject: str) -> bytes:
        return self.guards + subject.encode()

    def build_object_key(self, group_resource: GroupResource, key: str) -> bytes:
        root = self._roots.get(group_resource)
        if root is None:
            group, plural = group_resource
            root = self._roots[group_resource] = self.objects + f"{group or CORE_GROUP}/{plural}/".encode()
        return root + key.encode()

    def parse(self, name: bytes) -> tuple[GroupResource, str]:
        """Split an etcd key into group-resource and object key. Raise `ValueError` if it is malformed."""
        group, plural, key = name[len(self.objects) :].decode().split("/", 2)
        kind = f"{group}/{plural}"
        group_resource = self._group_resources.get(kind)
        if group_resource is None:
            group_resource = self._group_resources[kind] = ("" if group == CORE_GROUP else group, plural)
        return group_resource, key
