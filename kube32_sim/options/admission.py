"""Name kube-apiserver's admission plugins, and parse the options that enable and disable them."""

from difflib import get_close_matches

from kube32_sim.options.errors import OptionError, format_choices, format_invalid_value

DEFAULT_PLUGINS = (
    "NamespaceLifecycle",
    "LimitRanger",
    "ServiceAccount",
    "TaintNodesByCondition",
    "PodSecurity",
    "Priority",
    "DefaultTolerationSeconds",
    "DefaultStorageClass",
    "StorageObjectInUseProtection",
    "PersistentVolumeClaimResize",
    "RuntimeClass",
    "CertificateApproval",
    "CertificateSigning",
    "ClusterTrustBundleAttest",  # has nothing to check, because ClusterTrustBundles are not served by default
    "CertificateSubjectRestriction",
    "DefaultIngressClass",
    "PodTopologyLabels",
    # These three have nothing to check, because their feature gates are off by default.
    "PodGroupProtection",
    "PodGroupWorkloadExists",
    "JobValidation",
    "PodResizeValidator",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionWebhook",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionWebhook",
    "ResourceQuota",
)
"""The plugins that kube-apiserver enables by default."""

OPTIONAL_PLUGINS = (
    "AlwaysAdmit",
    "AlwaysPullImages",
    "DenyServiceExternalIPs",
    "ExtendedResourceToleration",
    "OwnerReferencesPermissionEnforcement",
    "PodNodeSelector",
    "PodTolerationRestriction",
)
"""The simulated plugins that run only if they are enabled."""

UNSIMULATED_PLUGINS = (
    "AlwaysDeny",
    "EventRateLimit",
    "ImagePolicyWebhook",
    "LimitPodHardAntiAffinityTopology",
    "NamespaceAutoProvision",
    "NamespaceExists",
    "NodeDeclaredFeatureValidator",  # Upstream enables this by default, but simulated nodes declare no features.
    "NodeRestriction",
)
"""kube-apiserver's other plugins. Enabling one logs a warning."""


def parse_admission_plugins(flag: str, selection: str) -> frozenset[str]:
    """Parse a comma-separated list of plugin names. Raise OptionError, which names `flag`, for an unknown one."""
    names = [word.strip() for word in selection.split(",") if word.strip()]
    simulated = sorted((*DEFAULT_PLUGINS, *OPTIONAL_PLUGINS))
    for name in names:
        if name not in simulated and name not in UNSIMULATED_PLUGINS:
            reason = format_choices(simulated)
            for similar in get_close_matches(name, simulated, n=1):
                reason += f'; did you mean "{similar}"?'
            raise OptionError(format_invalid_value(flag, name, reason))
    return frozenset(names)
