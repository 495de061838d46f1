"""Read a KubeSchedulerConfiguration with the defaults and validation of kube-scheduler 1.34."""

from collections.abc import Iterator

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import MAX_INT32
from kube32_sim.scheduler.kubernetes.config_args import apply_plugin_args
from kube32_sim.scheduler.kubernetes.config_schema import (
    API_VERSION,
    CONFIGURATION,
    EXTENSION_POINTS,
    ConfigError,
    check_range,
    decode,
    decode_plugin_args,
)
from kube32_sim.scheduler.kubernetes.profiles import (
    DEFAULT_SCHEDULER,
    PLUGINS,
    VOLUME_PLUGINS,
    KubeSchedulerProfile,
    SchedulerConfig,
    list_default_plugins,
)

_TYPE_META = {"apiVersion": API_VERSION, "kind": "KubeSchedulerConfiguration"}
_COMPANION_POINTS = {"filter": ("preFilter", "reserve", "preBind"), "score": ("preScore",)}
"""A plugin that runs at one of these extension points works only if it also runs at the listed ones."""
_PLUGINS_WITHOUT_SIMULATED_ARGS = ("DynamicResources", "VolumeBinding")


def parse_scheduler_config(document: JsonObject) -> SchedulerConfig:
    """Return the profiles that a KubeSchedulerConfiguration defines.

    Raises:
        ConfigError: A field is invalid or unsupported. The message has the form `FIELD: REASON`.
    """
    for name, expected in _TYPE_META.items():
        if document.get(name) != expected:
            raise ConfigError(name, f"must be {expected}")
    config = decode(document, CONFIGURATION)
    if extenders := config.get("extenders"):
        name = extenders[0].get("urlPrefix", "")
        raise ConfigError("extenders[0]", f'the extender "{name}" is not supported; remove all extenders')
    check_range(config.get("parallelism", 1), 1, MAX_INT32, "parallelism")
    check_range(config.get("clientConnection", {}).get("burst", 0), 0, MAX_INT32, "clientConnection.burst")
    warnings = [*_check_sampling(config, ""), *_check_backoff(config)]

    entries = config.get("profiles") or [{}]
    profiles = {}
    for index, entry in enumerate(entries):
        path = f"profiles[{index}]"
        name = entry.get("schedulerName", DEFAULT_SCHEDULER if len(entries) == 1 else "")
        if not name:
            raise ConfigError(f"{path}.schedulerName", "is required")
        if name in profiles:
            raise ConfigError(f"{path}.schedulerName", f'another profile is also named "{name}"')
        profiles[name] = _parse_profile(entry, path, warnings)
    if DEFAULT_SCHEDULER not in profiles:
        warnings.append(f"no profile is named {DEFAULT_SCHEDULER}, so pods without a schedulerName stay Pending")
    return SchedulerConfig(profiles, tuple(warnings))


def _check_sampling(parent: JsonObject, prefix: str) -> Iterator[str]:
    path = f"{prefix}percentageOfNodesToScore"
    if check_range(parent.get("percentageOfNodesToScore", 0), 0, 100, path) not in (0, 100):
        yield f"{path} has no effect: all nodes are scored"


def _check_backoff(config: JsonObject) -> Iterator[str]:
    initial = check_range(config.get("podInitialBackoffSeconds", 1), 1, MAX_INT32, "podInitialBackoffSeconds")
    if config.get("podMaxBackoffSeconds", 10) < initial:
        raise ConfigError("podMaxBackoffSeconds", "must be at least podInitialBackoffSeconds; the default is 10")
    for name in ("podInitialBackoffSeconds", "podMaxBackoffSeconds"):
        if name in config:
            yield f"{name} has no effect: a pod is retried as soon as the cluster changes"


def _parse_profile(entry: JsonObject, path: str, warnings: list[str]) -> KubeSchedulerProfile:
    """Return one profile, and append its warnings to `warnings`."""
    warnings += _check_sampling(entry, f"{path}.")
    enabled = _resolve_plugins(entry.get("plugins", {}), f"{path}.plugins")
    filters = tuple(name for name in list_default_plugins("filter") if name in enabled["filter"])
    if filters != tuple(enabled["filter"]):
        warnings.append(f"{path}.plugins: filters run in their default order, which can change failure messages")
    if "VolumeBinding" not in enabled["preFilter"] and not VOLUME_PLUGINS.isdisjoint(enabled["preFilter"]):
        warnings.append(f"{path}.plugins: VolumeBinding's checks of claims run while any volume plugin is enabled")
    if "SchedulingGates" not in enabled["preEnqueue"]:
        warnings.append(f"{path}.plugins: pods with scheduling gates wait although SchedulingGates is disabled")
    profile = KubeSchedulerProfile(
        pre_filters=tuple(enabled["preFilter"]),
        filters=filters,
        post_filters=tuple(enabled["postFilter"]),
        scores=enabled["score"],
    )
    configured = set()
    for index, item in enumerate(entry.get("pluginConfig", ())):
        item_path = f"{path}.pluginConfig[{index}]"
        name = _get_plugin_name(item, item_path)
        if name in configured:
            raise ConfigError(f"{item_path}.name", f"{name} is configured twice")
        configured.add(name)
        args = decode_plugin_args(name, item.get("args", {}), f"{item_path}.args")
        if name in _PLUGINS_WITHOUT_SIMULATED_ARGS:
            warnings += [f"{item_path}.args.{field} of {name} has no effect" for field in args]
        profile = apply_plugin_args(profile, name, args, f"{item_path}.args")
    return profile


def _get_plugin_name(item: JsonObject, path: str) -> str:
    name: str = item.get("name", "")
    if name not in PLUGINS:
        raise ConfigError(f"{path}.name", f'unknown plugin "{name}"; valid plugins: {", ".join(sorted(PLUGINS))}')
    return name


def _resolve_plugins(plugins: JsonObject, path: str) -> dict[str, dict[str, int]]:
    """Return the weights of the enabled plugins, by extension point and then by name, in the order they run."""
    explicit, disabled = _read_plugin_set(plugins, "multiPoint", path)
    defaults = {name: plugin.weight or 1 for name, plugin in PLUGINS.items() if disabled.isdisjoint((name, "*"))}
    multi_point = defaults | explicit  # A default plugin keeps its position, but not its weight.

    enabled = {}
    for point in EXTENSION_POINTS:
        explicit, disabled = _read_plugin_set(plugins, point, path)
        inherited = {
            name: weight
            for name, weight in multi_point.items()
            if point in PLUGINS[name].points and disabled.isdisjoint((name, "*"))
        }
        overrides = {name: weight for name, weight in explicit.items() if name in inherited}
        enabled[point] = overrides | inherited | explicit  # Overrides run first, and additions last.

    for point, required in (("queueSort", "PrioritySort"), ("bind", "DefaultBinder")):
        if not enabled[point]:
            raise ConfigError(f"{path}.{point}", f"a {point} plugin is required; enable {required}")
    _check_companion_points(enabled, path)
    return enabled


def _read_plugin_set(plugins: JsonObject, point: str, path: str) -> tuple[dict[str, int], set[str]]:
    """Return the weights of the plugins that an extension point enables, and the names that it disables."""
    plugin_set = plugins.get(point, {})
    enabled = {}
    for index, item in enumerate(plugin_set.get("enabled", ())):
        item_path = f"{path}.{point}.enabled[{index}]"
        name = _get_plugin_name(item, item_path)
        if name in enabled:
            raise ConfigError(f"{item_path}.name", f"{name} is enabled twice")
        if point != "multiPoint" and point not in PLUGINS[name].points:
            raise ConfigError(f"{item_path}.name", f"{name} is not a {point} plugin")
        enabled[name] = check_range(item.get("weight", 0), 0, MAX_INT32, f"{item_path}.weight") or 1
    disabled = {
        "*" if item.get("name") == "*" else _get_plugin_name(item, f"{path}.{point}.disabled[{index}]")
        for index, item in enumerate(plugin_set.get("disabled", ()))
    }
    return enabled, disabled


def _check_companion_points(enabled: dict[str, dict[str, int]], path: str) -> None:
    for point, companions in _COMPANION_POINTS.items():
        for name in enabled[point]:
            for companion in companions:
                if companion in PLUGINS[name].points and name not in enabled[companion]:
                    reason = f"{name} is enabled at {point}, so it must also be enabled at {companion}"
                    raise ConfigError(f"{path}.{companion}", reason)
