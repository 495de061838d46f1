"""Benchmark `/metrics` after requests for many different resources."""

from benchmarks.bodies import CONFIG_MAPS, NODES, PODS, build_pod, encode_create_request
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import Bench, Measurement

KINDS = {
    "/api/v1": ("services", "secrets", "events", "replicationcontrollers", "limitranges", "resourcequotas"),
    "/apis/apps/v1": ("deployments", "daemonsets", "replicasets", "statefulsets", "controllerrevisions"),
    "/apis/batch/v1": ("jobs", "cronjobs"),
    "/apis/networking.k8s.io/v1": ("ingresses", "networkpolicies"),
    "/apis/rbac.authorization.k8s.io/v1": ("roles", "rolebindings"),
    "/apis/policy/v1": ("poddisruptionbudgets",),
}
SAMPLES = 40


async def measure_metrics_endpoint(bench: Bench) -> list[Measurement]:
    async with bench.run_server() as server:
        await drive(
            server.port, (encode_create_request(PODS, build_pod(f"pod-{n}")) for n in range(bench.scale_count(200))), 8
        )
        for prefix, plurals in KINDS.items():
            for plural in plurals:
                await send_request(server.port, encode_request("GET", f"{prefix}/{plural}"))
                for method in ("GET", "DELETE"):
                    await send_request(server.port, encode_request(method, f"{prefix}/namespaces/default/{plural}"))
        await send_request(server.port, encode_request("GET", NODES))
        await send_request(server.port, encode_request("GET", CONFIG_MAPS))
        scrape = encode_request("GET", "/metrics")
        best = await bench.measure_requests(server, lambda run: [scrape] * SAMPLES, 1)
        size = best.load.bytes // best.load.count
        return [Measurement("metrics", f"GET /metrics ({size / 1e3:.0f} KB)", best.cpu_per_op, "ms", 5, note=best.note)]
