name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      command:
        description: The command that runs the tests
        type: string
        required: true

permissions:
  contents: read

jobs:
  static:
    name: Lint, types, layers and documentation
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: bash .ci/run static

  check:
    name: Tests
    runs-on: ubuntu-latest
    # The official image is based on Debian, from which `.ci/run release` installs Chromium and Wine.
    container:
      image: python:3.14
      # Local programs and the comparison with real shells create namespaces and mounts. To test a system that forbids
      # them, a test sets a limit of its own user namespace in /proc/sys, which is otherwise read-only.
      options: >-
        --init --shm-size=1g --cap-add SYS_ADMIN --security-opt apparmor=unconfined
        --security-opt seccomp=unconfined --security-opt systempaths=unconfined
    timeout-minutes: 120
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
        if: inputs.command
        run: pip install uv && uv python install 3.15
      - run: ${{ inputs.command || 'bash .ci/run tests' }}
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist/
          if-no-files-found: error

  platform:
    name: ${{ matrix.os }}, Python ${{ matrix.python }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
        python: ["3.14"]
        include:
          - {os: ubuntu-latest, python: "3.15"}
          - {os: ubuntu-24.04-arm, python: "3.14"}
    env:
      KUBE32_SIM_PYTHON: ${{ matrix.python }}
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - uses: azure/setup-kubectl@v4
      - name: Test the installed package
        env:
          KUBE32_SIM_REQUIRE_CEL: ${{ matrix.python != '3.15' && '1' || '' }}
        run: |
          python -m pip install --prefer-binary ".${KUBE32_SIM_REQUIRE_CEL:+[cel]}" pytest
          bash .ci/copy-installed-tests "$RUNNER_TEMP/project"
          cd "$RUNNER_TEMP/project" && python -m pytest
      - name: Use kubectl with run.py serve
        run: |
          python run.py --version # Installs the dependencies.
          python run.py serve --tls-self-signed --kubeconfig kubeconfig &
          for _ in {1..60}; do [[ -e kubeconfig ]] && break; sleep 1; done
          kubectl --kubeconfig kubeconfig apply -f manifests/blinky.yaml
          python run.py kubectl --kubeconfig kubeconfig wait --for=condition=Available deployment/blinky
      - name: Run the quick suite
        if: runner.os == 'Linux' && runner.arch == 'X64'
        run: python run.py test
      - name: Run the quick suite, and skip the tests whose programs are missing
        if: runner.os == 'Linux' && runner.arch == 'ARM64'
        # conda-forge may lack the pinned programs for arm64. Without the variable CI, the tests then use the kubectl
        # on PATH, and those that need etcd or Helm are skipped instead of failing.
        run: env -u CI python run.py test
      - name: Test local programs
        if: runner.os == 'macOS'
        # The test that is left out needs etcd, whose pinned version conda-forge may not have for macOS.
        run: >-
          python run.py test --all -k "not etcd" tests/integration/kubelet/local/test_{programs,requests}.py
          tests/unit/testing tests/unit/features/pacing
