# The hooks use the locked tools in .run-venv, so they agree with CI. `python3 run.py test` installs those tools.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: .run-venv/bin/ruff check --fix --force-exclude
        language: system
        types: [python]
      - id: ruff-format
        name: ruff format
        entry: .run-venv/bin/ruff format --force-exclude
        language: system
        types: [python]
      - id: mypy
        name: mypy
        entry: .run-venv/bin/mypy
        language: system
        types: [python]
        pass_filenames: false
        stages: [pre-push]
      - id: import-layers
        name: import layers
        entry: .run-venv/bin/lint-imports
        language: system
        types: [python]
        pass_filenames: false
        stages: [pre-push]

default_install_hook_types: [pre-commit, pre-push]
