"""Approve, sign and clean up CertificateSigningRequests.

Follows `pkg/controller/certificates` of Kubernetes 1.36.
"""
