"""Compile and evaluate ValidatingAdmissionPolicies and MutatingAdmissionPolicies.

Follows `staging/src/k8s.io/apiserver/pkg/admission/plugin/policy` of Kubernetes 1.36.
"""
