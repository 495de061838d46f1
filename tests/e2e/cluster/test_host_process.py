"""Check in a new interpreter that a plain `Cluster` leaves its process as it has found it."""

import json
import subprocess
import sys
from textwrap import dedent

import pytest


def run_python(code: str) -> subprocess.CompletedProcess[str]:
    result = subprocess.run([sys.executable, "-c", dedent(code)], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    return result


def test_cluster_changes_only_the_level_of_the_websocket_logger() -> None:
    result = run_python("""
        import gc, json, logging, os, signal
        from urllib.request import urlopen

        def read_state():
            loggers = {"": logging.root, **logging.root.manager.loggerDict}
            state = {
                f"logger {name}": repr((each.level, each.propagate, each.disabled, each.filters, each.handlers))
                for name, each in loggers.items()
                if isinstance(each, logging.Logger) and not name.startswith("kube32")
                and (each.level or each.disabled or each.filters or each.handlers or not each.propagate)
            }
            state |= {f"signal {number}": repr(signal.getsignal(number)) for number in signal.valid_signals()}
            state |= {f"variable {name}": value for name, value in os.environ.items()}
            return state | {"gc": (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count(), len(gc.callbacks))}

        before = read_state()
        from kube32_sim import Cluster

        with Cluster() as cluster:
            cluster.advance("1m")
            urlopen(cluster.url + "/api/v1/nodes").close()
            during = read_state()
        changed = {name for state in (during, read_state()) for name, _ in state.items() ^ before.items()}
        print(json.dumps(sorted(changed)))
    """)
    assert json.loads(result.stdout) == ["logger aiohttp.websocket"]


def test_own_aiohttp_server_logs_its_crashes() -> None:
    result = run_python("""
        import asyncio
        from aiohttp import test_utils, web
        from kube32_sim import Cluster

        async def crash(request):
            raise RuntimeError("the user's own bug")

        async def main():
            app = web.Application()
            app.router.add_get("/", crash)
            async with Cluster(), test_utils.TestClient(test_utils.TestServer(app)) as client:
                await client.get("/")

        asyncio.run(main())
    """)
    assert "RuntimeError: the user's own bug" in result.stderr


@pytest.mark.sample(1)
@pytest.mark.parametrize("blocked_modules", [[], ["uvloop"]], ids=["uvloop", "asyncio"])
def test_first_import_under_mocks_keeps_none_of_them(blocked_modules: list[str]) -> None:
    run_python(f"""
        import sys
        from unittest.mock import Mock, patch

        sys.modules.update(dict.fromkeys({blocked_modules}))
        with (
            patch("time.time") as date,
            patch("time.monotonic", autospec=True) as monotonic,
            patch("time.sleep") as sleep,
        ):
            import kube32_sim

            with kube32_sim.Cluster(clock="real") as cluster:
                cluster.wait_for("node/esp32-node-02", "condition=Ready")
        for mock in (date, monotonic, sleep):
            mock.assert_not_called()
        for module in filter(None, tuple(sys.modules.values())):
            kept = [name for name, value in vars(module).items() if issubclass(type(value), Mock)]
            assert not kept or module.__name__ == "__main__", (module, kept)
    """)
