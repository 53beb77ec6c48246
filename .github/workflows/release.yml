name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch: # on a branch, this builds everything and publishes nothing

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/ci.yml

  full-checks:
    uses: ./.github/workflows/nightly.yml

  wheel:
    strategy:
      matrix:
        python: ["3.14", "3.15"]
        arch: [x86_64, aarch64]
    runs-on: ${{ matrix.arch == 'aarch64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 30
    container: quay.io/pypa/manylinux_2_28_${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        if: github.ref_type == 'tag'
        run: grep -Fx "__version__ = \"${GITHUB_REF_NAME#v}\"" respkv/__init__.py
      - run: chown -R root . # git refuses a clone that another user owns
      - run: .ci/build python${{ matrix.python }}
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.python }}-${{ matrix.arch }}
          # The first job also supplies the sdist and the pure Python wheel.
          path: ${{ strategy.job-index == 0 && 'dist/*' || 'dist/*manylinux*.whl' }}

  wheel-tests:
    needs: wheel
    strategy:
      matrix:
        python: ["3.14", "3.15"]
        arch: [x86_64, aarch64]
    runs-on: ${{ matrix.arch == 'aarch64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 60
    container:
      image: python:${{ matrix.python }}-trixie
      options: --init # reaps the orphans of killed servers
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the released versions are taken from the history
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          name: ${{ matrix.python }}-${{ matrix.arch }}
          path: dist
      - run: chown -R root . # git refuses a clone that another user owns
      # On 3.15, this compiles numkong, which has no wheel for it.
      - run: python -m venv .venv && .venv/bin/pip install -q -c .ci/constraints.txt -e '.[test]'
      - run: |
          .venv/bin/python -m tests.tiers.compiled dist/*manylinux*.whl
          .venv/bin/python -m tests.compare_builds
          .venv/bin/python -m tests.compare_calls
          .venv/bin/python -m pytest -q -n auto
          .venv/bin/python -m tests.tiers system

  image:
    needs: [checks, full-checks, wheel-tests]
    strategy:
      matrix:
        arch: [x86_64, aarch64]
    runs-on: ${{ matrix.arch == 'aarch64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker build --tag respkv .
      - run: docker run --rm --interactive --entrypoint python respkv - < .ci/check_wheel.py
      - if: github.ref_type == 'tag'
        env:
          TOKEN: ${{ github.token }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-${{ matrix.arch }}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          docker tag respkv "$image"
          docker push "$image"

  publish:
    if: github.ref_type == 'tag'
    needs: image
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      id-token: write # PyPI's trusted publishing
      packages: write
    steps:
      - env:
          TOKEN: ${{ github.token }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          docker buildx imagetools create --tag "$image" "$image-x86_64" "$image-aarch64"
      - uses: actions/download-artifact@v6
        with:
          path: dist
          merge-multiple: true
      - uses: pypa/gh-action-pypi-publish@release/v1
