# What is checked on Linux for each change is in .ci/run. This file only provides a bare Debian machine, and a Mac.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: debian:bookworm
      # Some tests trace processes, and some keep their data in /dev/shm.
      options: --init --privileged --shm-size=2g
    steps:
      - name: Install what the checkout needs
        run: apt-get update -q && apt-get install -q -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests install earlier releases from the history
          persist-credentials: false
      - run: .ci/run

  # What an application's developer runs on a laptop. It has not been run on macOS yet.
  macos:
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11" # the oldest has the fewest calls: macOS got os.waitid with 3.13
      - run: make laptop PYTHON=python
