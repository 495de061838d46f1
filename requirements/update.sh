#!/bin/sh
# Regenerate the lock files from pyproject.toml. Requires uv.
# Locked versions are kept unless you pass --upgrade or --upgrade-package NAME.
set -eu
cd "$(dirname "$0")/.."

# Skip the most recent releases: package mirrors may not have them yet, and they are the most likely to be yanked.
compile() {
    uv pip compile pyproject.toml --group build --universal --python-version 3.11 --generate-hashes \
        --exclude-newer "14 days" --no-annotate --custom-compile-command requirements/update.sh --quiet "$@"
}

compile --extra dev --output-file requirements/dev.txt "$@"
compile --constraint requirements/dev.txt --output-file requirements/runtime.txt
compile --extra docs --constraint requirements/dev.txt --output-file requirements/docs.txt "$@"
