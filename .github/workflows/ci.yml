name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: debian:12
      options: --init # reaps the orphans of killed servers
    steps:
      - run: apt-get update && apt-get install -y bzip2 ca-certificates git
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
      - run: chown -R root . # git refuses a clone that another user owns
      - run: .ci/run
