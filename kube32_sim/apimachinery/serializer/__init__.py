"""Decode and encode JSON, YAML and protobuf as kube-apiserver does."""
