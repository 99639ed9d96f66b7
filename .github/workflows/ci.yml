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

jobs:
  test:
    name: ${{ matrix.script }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        # Every commit passes the gate. Releases and the nightly run take the full tier, and fresh seeds.
        script: ${{ fromJSON((github.event_name == 'pull_request' || github.event_name == 'push' && github.ref_type == 'branch') && '["run"]' || '["run-all", "explore"]') }}
    # Tests mount file systems and create network namespaces, as root on Debian.
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - run: apt-get update -qq && apt-get install -y -qq bzip2 ca-certificates curl git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade test runs the previous release
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Fetch the openCypher TCK
        run: |
          git init --quiet /opt/opencypher
          git -C /opt/opencypher fetch --quiet --depth 1 https://github.com/opencypher/openCypher "$TCK_COMMIT"
          git -C /opt/opencypher checkout --quiet FETCH_HEAD
      - if: matrix.script == 'run-all'
        uses: mamba-org/setup-micromamba@v2
      - run: .ci/${{ matrix.script }}
        env:
          WAIVE: docker,cgroup # the job's container has no engine, and cannot create cgroups
