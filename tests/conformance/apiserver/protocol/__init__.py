"""Seeded request sequences that exercise verbs, subresources, admission and custom resources."""
