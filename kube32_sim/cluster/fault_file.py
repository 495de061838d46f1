"""Load the fault scenario of `--faults`."""

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.inputs.text import InputError, read_text
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.faults.resource import FaultScenarioResource
from kube32_sim.options import OptionError, ServeOptions


def load_faults(options: ServeOptions, registry: Registry) -> FaultScenarioResource:
    """Create the FaultScenario resource and load `--faults`, if set. Raise OptionError if the file is invalid."""
    faults = FaultScenarioResource(registry.clock, registry.table)
    if options.faults is not None:
        from kube32_sim.features.faults.scenario import decode_scenario, format_error

        try:
            faults.set(decode_scenario(read_text(options.faults, may_time_out=True)))
        except InputError as error:
            raise OptionError(f"--faults {options.faults}: {error}") from error
        except ApiError as error:
            raise OptionError(f"--faults {options.faults}: {format_error(error)}") from error
    return faults
