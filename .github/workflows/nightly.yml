name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: debian:12
      # --init reaps the orphans of killed servers. Without --privileged, the tests that need a
      # namespace or a mount are skipped, and a skip fails this job.
      options: --init --privileged
    steps:
      - run: apt-get update && apt-get install -y bzip2 ca-certificates curl git
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the released versions are taken from the history
          persist-credentials: false
      - name: Install Python and GCC
        run: |
          micromamba create -qy -p /opt/tools -c conda-forge "python=$(cat .python-version)" gcc=16
          echo /opt/tools/bin >> "$GITHUB_PATH"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - name: Install Maven
        run: |
          curl -fsSL https://archive.apache.org/dist/maven/maven-3/3.10.3/binaries/apache-maven-3.10.3-bin.tar.gz | tar -xz -C /opt
          echo /opt/apache-maven-3.10.3/bin >> "$GITHUB_PATH"
      - run: chown -R root . # git refuses a clone that another user owns
      - run: .ci/full

  new-seeds:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m venv .venv && .venv/bin/pip install -q -c .ci/constraints.txt -e .
      - run: |
          first=$((100000 + GITHUB_RUN_NUMBER * 1000))
          .venv/bin/python -m tests.simulation --seeds "$first..$((first + 999))"

  # This job has not run yet. macOS is unsupported, so a release does not wait for it.
  macos:
    if: github.workflow == 'Nightly'
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the released versions are taken from the history
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m venv .venv && .venv/bin/pip install -q -c .ci/constraints.txt -e '.[test-default]'
      - run: .venv/bin/python -m pytest -q -n auto

  # This job has not run yet. Windows is not for production, so a release does not wait for it.
  windows:
    if: github.workflow == 'Nightly'
    runs-on: windows-2025
    timeout-minutes: 30
    env:
      RESPKV_COMPILE: "0"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m venv .venv
      - run: .venv/Scripts/pip install -q -c .ci/constraints.txt -e . pytest pytest-asyncio pytest-timeout
      - run: .venv/Scripts/python -m pytest -q --noconftest -o markers=system tests/embedded/test_portable.py
