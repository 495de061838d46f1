"""Tests of the built wheel. See .ci/wheel."""
