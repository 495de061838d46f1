"""JSON Patch, JSON Merge Patch and strategic merge patch as pure functions.

Follows `staging/src/k8s.io/apimachinery/pkg/util/strategicpatch` and `vendor/gopkg.in/evanphx/json-patch.v4`
of Kubernetes 1.36.

The inputs are never modified, and the result shares unchanged subtrees with the original object.
"""

from kube32_sim.apimachinery.patch.json import PatchNotApplicableError, apply_json_patch
from kube32_sim.apimachinery.patch.merge import apply_merge_patch
from kube32_sim.apimachinery.patch.strategic import apply_strategic_merge_patch

__all__ = ["PatchNotApplicableError", "apply_json_patch", "apply_merge_patch", "apply_strategic_merge_patch"]
