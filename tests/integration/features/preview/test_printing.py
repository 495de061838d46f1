"""Tests for the table, wide, JSON and YAML output of previews."""

import json
from collections.abc import Sequence
from dataclasses import replace

import pytest
import yaml

from kube32_sim.features.preview.output import placements as printer
from kube32_sim.features.preview.results import CandidatePod, NodeResult, Placement, Prediction, Victim

SCORED = ("memory", "esp32.io/gpio")
VICTIMS = (Victim("default/low-a", 0, "n2"), Victim("default/low-b", -5))
TAINT = NodeResult("s3", "node(s) had untolerated taint(s)", detail="board=s3:NoSchedule")


def render(placements, profile, output):
    return printer.render(Prediction(placements), profile, output)


def candidate(name: str, namespace: str = "default", owner: str = "") -> CandidatePod:
    return CandidatePod({"metadata": {"name": name, "namespace": namespace}}, owner)


def placed(name, node, score=81, *, namespace="default", owner="", **fields) -> Placement:
    message = f"Successfully assigned {namespace}/{name} to {node}"
    return Placement(candidate(name, namespace, owner), node, score, message, **fields)


def unplaced(name: str, message: str, node_results: tuple[NodeResult, ...] = ()) -> Placement:
    return Placement(candidate(name), "", None, message, node_results=node_results)


def feasible(node: str, score: int, *percentages: int) -> NodeResult:
    return NodeResult(node, score=score, percentages=tuple(zip(SCORED, percentages, strict=True)))


def render_lines(placements: Sequence[Placement], output: str = "table") -> list[str]:
    text = render(placements, "kube32", output)
    assert text.endswith("\n")
    assert not text.endswith("\n\n")
    return text[:-1].split("\n")


def message_of(placement: Placement) -> str:
    """Return the MESSAGE column for a single placement."""
    heading, row = render_lines([placement])
    return row[heading.index("MESSAGE") :]


def test_table_has_one_aligned_row_per_pod() -> None:
    assert render_lines(
        [
            placed("web-0", "esp32-kitchen", tied=("esp32-kitchen", "esp32-porch")),
            placed("web-10", "esp32-porch", 7),
            unplaced("camera", "0/2 nodes are available: 2 Insufficient esp32.io/psram."),
        ]
    ) == [
        "POD      NODE            SCORE    MESSAGE",
        "web-0    esp32-kitchen   81       tied with esp32-porch, first by name",
        "web-10   esp32-porch     7",
        "camera   <none>          <none>   0/2 nodes are available: 2 Insufficient esp32.io/psram.",
    ]


def test_namespace_column_appears_for_multiple_namespaces() -> None:
    assert render_lines([placed("a", "n1"), placed("b", "n1", namespace="kube-system")]) == [
        "NAMESPACE     POD   NODE   SCORE   MESSAGE",
        "default       a     n1     81",
        "kube-system   b     n1     81",
    ]


def test_long_table_is_not_truncated() -> None:
    assert len(render_lines([placed(f"web-{i}", "n1") for i in range(200)])) == 201


def test_empty_table_has_only_headers() -> None:
    assert render_lines([]) == render_lines([], "wide") == ["POD   NODE   SCORE   MESSAGE"]


def test_preemption_row_lists_victims_and_has_no_score() -> None:
    assert render_lines([placed("urgent", "n1", None, victims=VICTIMS)])[1] == (
        "urgent   n1     <none>   evicts 2: default/low-a (to n2), default/low-b (pending)"
    )


def test_long_name_lists_are_abbreviated() -> None:
    nodes = tuple(f"n{i}" for i in range(1, 41))
    assert message_of(placed("web", "n1", tied=nodes)) == "tied with n2, n3, n4 and 36 more, first by name"
    assert message_of(placed("web", "n1", tied=nodes[:5])) == "tied with n2, n3, n4, n5, first by name"
    victims = tuple(Victim(f"a/p{i}", 0) for i in range(5))
    assert message_of(placed("web", "n1", victims=victims)) == (
        "evicts 5: a/p0 (pending), a/p1 (pending), a/p2 (pending) and 2 more"
    )


def test_message_shows_preset_node_name_or_tie() -> None:
    assert (
        message_of(Placement(candidate("web"), "n1", None, "spec.nodeName is set", message_gives_reason=True))
        == "spec.nodeName is set"
    )
    assert message_of(Placement(candidate("web"), "n1", 1, "", ("n1", "n2"))) == "tied with n2, first by name"


def test_wide_output_marks_chosen_node_for_each_pod() -> None:
    first = (feasible("esp32-1", 88, 93, 84), feasible("esp32-2", 88, 93, 84), feasible("esp32-3", 9, 9, 10), TAINT)
    short = NodeResult("esp32-1", "Insufficient memory", detail="1Mi asked, 12Ki free")
    printed = render_lines(
        [
            placed("web-0", "esp32-1", 88, owner="Deployment/web", tied=("esp32-1", "esp32-2"), node_results=first),
            unplaced("big", "0/2 nodes are available.", (short, TAINT)),
            Placement(candidate("pinned"), "esp32-1", None, "spec.nodeName is set", message_gives_reason=True),
        ],
        "wide",
    )
    assert printed[:5] == [
        "POD      NODE      SCORE    MESSAGE",
        "web-0    esp32-1   88       tied with esp32-2, first by name",
        "big      <none>    <none>   0/2 nodes are available.",
        "pinned   esp32-1   <none>   spec.nodeName is set",
        "",
    ]
    assert printed[5:] == [
        "default/web-0 (Deployment/web): esp32-1",
        "  NODE      SCORE   MEMORY%   ESP32.IO/GPIO%   REASON",
        "* esp32-1   88      93        84               first by name of 2 tied",
        "  esp32-2   88      93        84               tied",
        "  esp32-3   9       9         10",
        "  s3        -       -         -                node(s) had untolerated taint(s): board=s3:NoSchedule",
        "",
        "default/big: no node",
        "  NODE      SCORE   REASON",
        "  esp32-1   -       Insufficient memory: 1Mi asked, 12Ki free",
        "  s3        -       node(s) had untolerated taint(s): board=s3:NoSchedule",
    ]


def test_wide_output_lists_victims() -> None:
    node_results = (
        NodeResult("n1", "Insufficient cpu", detail="500m asked, 0 free"),
        NodeResult("n2", "Insufficient cpu"),
    )
    assert render_lines([placed("urgent", "n1", None, victims=VICTIMS, node_results=node_results)], "wide")[3:] == [
        "default/urgent: n1",
        "  NODE   SCORE   REASON",
        "* n1     -       Insufficient cpu: 500m asked, 0 free; fits after evicting 2 pods",
        "  n2     -       Insufficient cpu",
        "  EVICTED         PRIORITY   NODE",
        "  default/low-a   0          n2",
        "  default/low-b   -5         <pending>",
    ]


HOSTILE = "a\nb\r\t\x00\x1b[2J\x9b31m\x7f\u202e\u2028\ud800"
ESCAPED = r"a\nb\r\t\x00\x1b[2J\x9b31m\x7f\u202e\u2028\ud800"


def hostile_placement() -> Placement:
    node_results = (NodeResult(HOSTILE, HOSTILE, detail=HOSTILE), NodeResult("n", score=1, percentages=((HOSTILE, 1),)))
    victims = (Victim(HOSTILE, 0, HOSTILE),)
    pod = CandidatePod({"metadata": {"name": HOSTILE, "namespace": HOSTILE}}, HOSTILE)
    return Placement(pod, HOSTILE, 1, HOSTILE, (HOSTILE, "n"), victims, node_results)


@pytest.mark.parametrize("output", ["table", "wide", "json", "yaml"])
def test_output_contains_no_control_characters(output: str) -> None:
    text = render([hostile_placement(), unplaced("web", HOSTILE)], "kestrel", output)
    assert text.replace("\n", "").isprintable()


def test_unprintable_characters_are_escaped_inline() -> None:
    table = render_lines([hostile_placement(), unplaced("web", HOSTILE)])
    assert len(table) == 3
    assert table[1].startswith(f"{ESCAPED}   {ESCAPED}   {ESCAPED}   1 ")
    assert table[2].endswith(f"   <none>   {ESCAPED}")
    wide = render_lines([hostile_placement()], "wide")
    assert wide[3] == f"{ESCAPED}/{ESCAPED} ({ESCAPED}): {ESCAPED}"
    assert len(wide) == 9


def test_wide_and_combining_characters_stay_aligned() -> None:
    table = render_lines(
        [placed("温度", "n1"), placed("e\u0301te\u0301", "n2"), placed("abcd", "n3"), placed("❤\ufe0f", "n4")]
    )
    assert table[1:] == [
        "温度   n1     81",
        "e\u0301te\u0301    n2     81",
        "abcd   n3     81",
        "❤\ufe0f     n4     81",  # The selector makes it an emoji, which takes two columns.
    ]


def sample_placements() -> list[Placement]:
    node_results = (feasible("esp32-1", 88, 93, 84), TAINT)
    return [
        placed(
            "web-0",
            "esp32-1",
            88,
            owner="Deployment/web",
            tied=("esp32-1", "esp32-2"),
            victims=(Victim("default/low-a", 0, "esp32-2"), Victim("default/low-b", -5)),
            node_results=node_results,
        ),
        unplaced("camera", "0/2 nodes are available."),
    ]


DOCUMENT = """\
apiVersion: sim.kube32.io/v1alpha1
kind: SchedulingPreview
spec:
  profile: kube32
status:
  placements:
  - pod: web-0
    namespace: default
    owner: Deployment/web
    node: esp32-1
    score: 88
    message: Successfully assigned default/web-0 to esp32-1
    result: Starts
    tieBreak:
    - esp32-1
    - esp32-2
    victims:
    - pod: default/low-a
      priority: 0
      node: esp32-2
    - pod: default/low-b
      priority: -5
      node: null
      phase: Pending
    nodes:
    - name: esp32-1
      feasible: true
      reason: ""
      score: 88
      percentages:
        memory: 93
        esp32.io/gpio: 84
    - name: s3
      feasible: false
      reason: node(s) had untolerated taint(s)
      score: null
      detail: board=s3:NoSchedule
  - pod: camera
    namespace: default
    node: null
    score: null
    message: 0/2 nodes are available.
    result: NotPlaced
  problems:
  - 1 of 2 pods would not be placed
"""


def test_yaml_is_one_object_in_block_style() -> None:
    assert render(sample_placements(), "kube32", "yaml") == DOCUMENT


def test_json_matches_yaml_with_four_space_indent() -> None:
    text = render(sample_placements(), "kube32", "json")
    assert text.startswith('{\n    "apiVersion": "sim.kube32.io/v1alpha1",\n    "kind": "SchedulingPreview",\n')
    assert text.endswith("\n}\n")
    # Compare as strings to check the key order too.
    assert json.dumps(json.loads(text)) == json.dumps(yaml.safe_load(DOCUMENT))


def test_json_and_yaml_round_trip_messages() -> None:
    message = "'x'\n\x1b[2J\u202e 温度: é # " + "long " * 100 + "end"
    for read, output in ((json.loads, "json"), (yaml.safe_load, "yaml")):
        (placement,) = read(render([unplaced("web", message)], "kube32", output))["status"]["placements"]
        assert placement["message"] == message


def test_yaml_does_not_fold_long_messages() -> None:
    message = "0/9 nodes are available, " + "and more of it, " * 20 + "at last"
    assert f"    message: {message}\n" in render([unplaced("web", message)], "kube32", "yaml")


@pytest.mark.parametrize(
    "name", ["true", "null", "12", "08", "0o7", "0x1f", "1e3", ".5", "-1", "1_0", "12:30", "y", "N"]
)
def test_ambiguous_yaml_strings_are_quoted(name: str) -> None:
    assert f'node: "{name}"\n' in render([placed("web", name)], "kube32", "yaml")


def test_yaml_uses_no_anchors() -> None:
    node_results = (feasible("n1", 88, 93, 84),)
    text = render(
        [placed("a", "n1", node_results=node_results), placed("b", "n1", node_results=node_results)], "kube32", "yaml"
    )
    assert "&" not in text


def test_note_appears_in_table_wide_and_json_output() -> None:
    rejected = placed("a", "n1", node_results=(feasible("n1", 50, 50, 50), feasible("n2", 40, 40, 40)), note="no!")
    evicted = replace(unplaced("b", "Preempted", (feasible("n1", 50, 50, 50),)), note="evicted from n1")
    text = "\n".join(render_lines([rejected, evicted], "wide"))
    assert text.count("no!") == 2
    assert "default/b: no node (evicted from n1)" in text
    items = json.loads(render([rejected, evicted], "kube32", "json"))["status"]["placements"]
    assert [item["note"] for item in items] == ["no!", "evicted from n1"]
