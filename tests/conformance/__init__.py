"""Tests against responses recorded from kube-apiserver."""
