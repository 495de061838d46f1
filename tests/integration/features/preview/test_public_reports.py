"""Test that no incident in `public_reports` gets an optimistic answer without a warning that names its cause."""

import pytest

from tests.integration.features.preview.public_reports import REPORTS


@pytest.mark.parametrize("report", REPORTS.values(), ids=REPORTS)
def test_answer_names_the_cause_of_the_incident(preview_files, report):
    result = preview_files(report.existing, report.manifests, *report.question, output="table")
    assert result.exit_code == report.code
    assert report.text in result.stdout + result.stderr
