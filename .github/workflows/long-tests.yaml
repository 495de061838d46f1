name: Long tests

# CI runs a sample of the crashes, fuzzed requests and soak rounds. This runs all of them.
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    container:
      image: python:3.11
      # The comparison with real shells creates namespaces and mounts.
      options: --init --shm-size=1g --cap-add SYS_ADMIN --security-opt apparmor=unconfined
    timeout-minutes: 120
    env:
      LONG_TESTS: "1"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: .tools
          key: tools-${{ hashFiles('tests/support/programs.py') }}
      - run: bash .ci/run
