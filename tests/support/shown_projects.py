"""Write the projects that a reader gets by copying the programs and tests of the README and the guides."""

import re
import shutil

from tests.support.documents import FURTHER_EXAMPLES, Page, blocks
from tests.support.plugin import Suite
from tests.support.servers import CLONE

GUIDE = Page("docs/how-to/testing.md").text
REFERENCE = Page("docs/reference/pytest.md").text
KUBELET_GUIDE = Page("docs/how-to/external-kubelet.md").text


def write_guide_project(suite: Suite, old: str = "", new: str = "") -> None:
    """Write the testing guide's files, with one change in the page."""
    assert old in GUIDE
    guide = GUIDE.replace(old, new)
    [settings] = blocks(guide, "ini")
    [async_setting] = re.findall(r"`(asyncio_\w+ = \w+)`", guide)
    # The later sections show fixtures and scripts, which other tests run.
    program, *tests = blocks(guide.partition("## Start tests from a prepared cluster")[0], "python")
    suite.settings(settings + async_setting)
    suite.write(boards=program, **{f"test_guide_{number}": text for number, text in enumerate(tests)})
    shutil.copy(CLONE / "examples/esp32_kubelet.py", suite.home)


def write_readme_project(suite: Suite, old: str = "", new: str = "") -> None:
    """Write the README's files under the names in their first lines, with one change in the code."""
    readme = Page("README.md").text
    assert old in readme
    [settings] = blocks(readme, "ini")
    suite.settings(settings)
    for block in blocks(readme, "python"):
        if name := re.match(r"# (\w+)\.py\n", block):
            suite.write(**{name[1]: block.replace(old, new)})


def write_kubelet_guide_project(suite: Suite, old: str = "", new: str = "") -> None:
    """Write the guide's files, with one change in the script."""
    [settings] = blocks(KUBELET_GUIDE, "ini")
    half_hour, power_cut = blocks(KUBELET_GUIDE, "python")
    script = (CLONE / "examples/esp32_kubelet.py").read_text(encoding="utf-8")
    assert old in script
    suite.settings(settings)
    suite.write(test_board=half_hour + power_cut, esp32_kubelet=script.replace(old, new))


def write_further_guides_project(suite: Suite, setting: str = "") -> int:
    """Write the files of the reference and of the examples of mocks and real time, and return the number of tests."""
    [settings] = blocks(REFERENCE, "toml")
    suite.settings("[pytest]\n" + re.sub(r'^\[.*\]$|"', "", settings, flags=re.M) + setting)
    pages = Page(FURTHER_EXAMPLES / "mocks.md").text + Page(FURTHER_EXAMPLES / "real-time.md").text + REFERENCE
    # test_pyfakefs.py runs the conftest.py.
    program, *tests = (block for block in blocks(pages, "python") if not block.startswith("# conftest.py"))
    suite.write(probe=program, **{f"test_document_{number}": text for number, text in enumerate(tests)})
    shutil.copy(CLONE / "examples/esp32_kubelet.py", suite.home)
    return len(tests)
