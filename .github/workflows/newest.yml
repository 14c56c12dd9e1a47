# Tries the newest release of each library, beyond the upper bounds in setup.cfg. constraints.txt says how to adopt them.
name: Newest libraries

on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  newest:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests install earlier releases from the history
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - run: sudo apt-get update -q && sudo apt-get install -q -y libkrb5-dev $(grep -v '^#' .ci/apt-packages.txt)
      - run: make .venv/installed-test PYTHON=python
      # pip only warns about the bounds of a package that is installed already.
      - run: .venv/bin/pip install --upgrade $(grep -o '^[a-z][^=]*' constraints.txt)
      - run: .venv/bin/pip list --outdated # what another library holds back
      - run: make --keep-going test ci-tests units servers crash KILLS=20
