name: Long tests

# Run the checks of a release, with the full number of crashes, fuzzed requests and soak rounds, and measure coverage.
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    name: ${{ matrix.name }}
    runs-on: ubuntu-latest
    container:
      image: python:3.14
      # ci.yaml explains these options.
      options: >-
        --init --shm-size=1g --cap-add SYS_ADMIN --security-opt apparmor=unconfined
        --security-opt seccomp=unconfined --security-opt systempaths=unconfined
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: Long tests, command: LONG_TESTS=1 PYTEST_TIMEOUT=3000 bash .ci/run release}
          - {name: Coverage, command: bash .ci/run packages && bash .ci/coverage}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/cache@v5
        with:
          path: .tools
          key: tools-${{ hashFiles('tests/support/programs.py', 'tools/conda_forge.py') }}
      - name: Allow unprivileged user namespaces, which the Ubuntu runner restricts
        run: echo 0 > /proc/sys/kernel/apparmor_restrict_unprivileged_userns
      - name: Take over the checkout, because root cannot write to another user's files in a user namespace
        run: chown -R 0:0 .
      - name: Install Python 3.15, on which the checks of a release also run
        run: pip install uv && uv python install 3.15
      - run: ${{ matrix.command }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() && matrix.name == 'Coverage' }}
        with:
          name: coverage
          path: build/coverage/missing.txt
