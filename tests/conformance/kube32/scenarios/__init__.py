"""The scenarios. `scenario.list_scenarios` finds every module here, and each module has a recording per firmware."""
