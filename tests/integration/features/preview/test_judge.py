"""Plant mistakes in the preview, and check that the judge of random questions finds them."""

from dataclasses import replace

from kube32_sim.features.preview import ask
from kube32_sim.features.preview.questions.nodes_needed import answer
from kube32_sim.features.preview.questions.nodes_needed.estimate import add
from kube32_sim.features.preview.questions.nodes_needed.search import PurchaseSearch
from kube32_sim.features.preview.results import Prediction
from tests.integration.features.preview.acting.fleets import MODEL
from tests.integration.features.preview.acting.questions import check_apply, check_fleet
from tests.integration.features.preview.acting.scenarios import Scenario, build_node, build_workload

BOARD = build_node("n0", "esp32")
ZONE_FAILURE = ["zone", "--workers-only"]


def build_fleet() -> Scenario:
    """Return a fleet whose only esp32-s3 boards are in one zone, and pods that need them."""
    places = [("esp32-s3", "a"), ("esp32-s3", "a"), ("esp32-c3", "b")]
    nodes = [build_node(f"n{number}", *place) for number, place in enumerate(places)]
    for node, (kind, _) in zip(nodes, places, strict=True):
        node["metadata"]["labels"][MODEL] = kind
    return Scenario(
        {}, nodes, [], [build_workload("Deployment", "camera", "200Ki", 2, nodeSelector={MODEL: "esp32-s3"})]
    )


def plant_prediction(monkeypatch, change) -> None:
    predict = ask.predict

    async def predict_wrongly(*arguments) -> Prediction:
        return change(await predict(*arguments))

    monkeypatch.setattr(ask, "predict", predict_wrongly)


def test_yes_for_a_pod_without_room_is_wrong(monkeypatch):
    plant_prediction(monkeypatch, lambda prediction: replace(prediction, placements=prediction.placements[:1]))
    assert check_apply(Scenario({}, [BOARD], [], [build_workload("Deployment", "web", "120Ki", 2)])) == "wrong yes"


def test_race_without_a_witness_is_a_wrong_no(monkeypatch):
    plant_prediction(monkeypatch, lambda prediction: replace(prediction, failures=["the pods race for room"]))
    assert check_apply(Scenario({}, [BOARD], [], [build_workload("Pod", "web", "10Ki")])) == "wrong no"


def test_type_of_board_is_bought_for_a_zone_that_lacks_it():
    assert check_fleet(ZONE_FAILURE, build_fleet()) == "yes"


def test_refusal_of_a_purchase_that_holds_is_a_wrong_no(monkeypatch):
    list_templates = answer._list_templates
    monkeypatch.setattr(
        answer, "_list_templates", lambda *arguments: [item for item in list_templates(*arguments) if not item.is_moved]
    )
    assert check_fleet(ZONE_FAILURE, build_fleet()) == "wrong no"


def test_spare_board_is_a_wrong_count(monkeypatch):
    shrink = PurchaseSearch._shrink

    async def shrink_too_little(search, purchase):
        return add(await shrink(search, purchase), 0, 1)

    monkeypatch.setattr(PurchaseSearch, "_shrink", shrink_too_little)
    assert check_fleet(ZONE_FAILURE, build_fleet()) == "wrong count"
