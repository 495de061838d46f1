name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  check:
    name: Python ${{ matrix.python }}
    runs-on: ubuntu-latest
    # The official image is based on Debian, from which .ci/run installs Chromium.
    container:
      image: python:${{ matrix.python }}
      # The comparison with real shells creates namespaces and mounts.
      options: --init --shm-size=1g --cap-add SYS_ADMIN --security-opt apparmor=unconfined
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14"]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: .tools
          key: tools-${{ hashFiles('tests/support/programs.py') }}
      - run: bash .ci/run
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ matrix.python }}
          path: dist/
          if-no-files-found: error
