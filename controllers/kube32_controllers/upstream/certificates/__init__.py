"""Approve, sign and clean up CertificateSigningRequests, following kube-controller-manager."""
