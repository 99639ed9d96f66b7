name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

env:
  TCK: /opt/opencypher/tck
  TCK_COMMIT: 677cbafabb8c3c5eed458fd3b1ec0daec8d67d23

# Every commit passes the gate. Tags and the nightly run also take the full tier, and fresh seeds.
jobs:
  test:
    name: ${{ matrix.script }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        script: >-
          ${{ fromJSON((github.event_name == 'pull_request' || github.event_name == 'push' && github.ref_type == 'branch')
          && '["run"]'
          || '["run", "explore", "run-all full-real-time", "run-all full-virtual-time", "run-all tck-all",
          "run-all test-install", "run-all test-unpinned",
          "run-all test-lowest", "run-all test-beside"]') }}
    # Tests mount file systems and create network namespaces, as root on Debian.
    container:
      image: python:3.14-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade test runs the previous release
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Fetch the openCypher TCK
        run: |
          git init --quiet /opt/opencypher
          git -C /opt/opencypher fetch --quiet --depth 1 https://github.com/opencypher/openCypher "$TCK_COMMIT"
          git -C /opt/opencypher checkout --quiet FETCH_HEAD
      - if: startsWith(matrix.script, 'run-all')
        uses: mamba-org/setup-micromamba@v3
      - if: matrix.script == 'run-all full-real-time'
        uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - if: matrix.script == 'run-all full-real-time'
        uses: actions/setup-go@v6
        with:
          go-version-file: tests/libraries/go/go.mod
      - if: matrix.script == 'run-all full-real-time'
        name: Install Maven
        run: |
          curl -fsSL "https://archive.apache.org/dist/maven/maven-3/$MAVEN/binaries/apache-maven-$MAVEN-bin.tar.gz" | tar -xz -C /opt
          echo "/opt/apache-maven-$MAVEN/bin" >> "$GITHUB_PATH"
        env:
          MAVEN: 3.10.3
      - run: .ci/${{ matrix.script }}
        env:
          WAIVE: cgroup # the job's container cannot create cgroups

  # Outside a container, because it builds and runs the image.
  containers:
    if: github.event_name != 'pull_request' && (github.event_name != 'push' || github.ref_type == 'tag')
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: sudo --preserve-env=HOME make test-containers PYTHON="$(command -v python3.14)"

  kubernetes:
    if: github.event_name != 'pull_request' && (github.event_name != 'push' || github.ref_type == 'tag')
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      KOTOBA_TEST_KUBE_CONTEXT: kind-kotoba
      KOTOBA_TEST_IMAGE: kotoba.test/kotoba:current
      KOTOBA_TEST_PREVIOUS_IMAGE: kotoba.test/kotoba:previous
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # for the previous release
      - uses: azure/setup-helm@v4
        with:
          version: v4.2.0
      - uses: helm/kind-action@v1
        with:
          cluster_name: kotoba
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make .venv/.ready
      - name: Build and load both images
        run: |
          previous=$(.venv/bin/python -c 'from tests.previous_release import PREVIOUS; print(PREVIOUS)')
          git worktree add --detach "$RUNNER_TEMP/previous" "$previous"
          docker build --tag "$KOTOBA_TEST_PREVIOUS_IMAGE" "$RUNNER_TEMP/previous"
          docker build --tag "$KOTOBA_TEST_IMAGE" .
          kind load docker-image --name kotoba "$KOTOBA_TEST_IMAGE" "$KOTOBA_TEST_PREVIOUS_IMAGE"
      - run: make test-kubernetes

  # Looks up known vulnerabilities of the pinned Python and npm packages.
  audit:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make audit

  # Builds everything that a release consists of, and publishes nothing.
  release:
    if: github.ref_type == 'tag'
    needs: [test, containers, kubernetes]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make release
      - run: |
          docker build --tag "kotoba-db-cluster:${GITHUB_REF_NAME#v}" .
          docker save "kotoba-db-cluster:${GITHUB_REF_NAME#v}" | gzip > dist/image.tar.gz
          cd dist && shasum -a 256 image.tar.gz >> SHA256SUMS
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: dist
