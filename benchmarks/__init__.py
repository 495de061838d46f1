"""Benchmarks of a running server, compared with platform baselines. See README.md."""
