#!/bin/sh
# Regenerate the lock files from pyproject.toml. Needs .run-venv, which `run.py test` creates.
# Locked versions are kept unless you pass --upgrade or --upgrade-package NAME.
set -eu
cd "$(dirname "$0")/.."

compile() {
    .run-venv/bin/uv pip compile --universal --python-version "$(cat .python-version)" --generate-hashes \
        --no-annotate --custom-compile-command requirements/update.sh --quiet "$@"
}

compile_project() {
    compile pyproject.toml --group build --constraint requirements/constraints.txt "$@"
}

compile_project --group venv --group dev --all-extras --output-file requirements/dev.txt "$@"
compile_project --group venv --all-extras --constraint requirements/dev.txt --output-file requirements/runtime.txt
compile_project --group docs --constraint requirements/dev.txt --output-file requirements/docs.txt "$@"
.run-venv/bin/uv pip compile pyproject.toml requirements/wine.in --extra cel --python-version "$(cat .python-version)" --python-platform x86_64-pc-windows-msvc \
    --generate-hashes --no-annotate --custom-compile-command requirements/update.sh --quiet \
    --output-file requirements/wine.txt "$@"
compile --group fuzz --constraint requirements/constraints.txt --output-file requirements/fuzz.txt "$@"
