"""Compile and evaluate ValidatingAdmissionPolicies and MutatingAdmissionPolicies."""
