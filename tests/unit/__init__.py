"""Tests of single components. The directories mirror the source tree."""
