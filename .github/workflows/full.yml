# All that CI leaves out, with one job for each part of `make full`.
name: Full

on:
  schedule:
    - cron: "43 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-latest
    timeout-minutes: 75
    strategy:
      fail-fast: false
      matrix:
        part: [
          units, servers, crash, scenarios, fixed-seeds, planted, rare-bugs, planted-migration, sim, replay, fencing,
          mutants, mutate, model, explore, drill, zones, partitions, soak, endurance, interop, migration, releases,
          oldest, bench-tests, kubernetes, containers, rollout, consumers,
        ]
    env:
      ZNODED_REQUIRE_INTEROP: "1"
    container:
      image: debian:bookworm
      # The partition tests and bubblewrap make namespaces, and some tests keep their data in /dev/shm.
      options: --init --privileged --shm-size=2g
    steps:
      - name: Install what the checkout and micromamba need
        run: apt-get update -q && apt-get install -q -y --no-install-recommends bzip2 ca-certificates git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests install earlier releases from the history
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/install buildah debootstrap etcd-client etcd-server npm openssh-server sudo systemd-container
      - run: make full PARTS=${{ matrix.part }}
