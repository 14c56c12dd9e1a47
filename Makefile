# Everything a developer or a user of this checkout starts. A virtual environment in .venv is made when it is needed.

VENV := .venv
BIN := $(VENV)/bin
# The system's Python, if it is new enough: distributions build theirs with profile-guided optimisation, version managers
# mostly do not, and then it serves a third fewer requests (docs/performance.md).
IS_USABLE := import ensurepip, sys; sys.exit(sys.version_info < (3, 11))
PYTHON ?= $(shell /usr/bin/python3 -c '$(IS_USABLE)' 2>/dev/null && echo /usr/bin/python3 || echo python3)
# Where `make interop` installs programs that Debian does not have.
TOOLS := .cache/tools
KILLS ?= 200
PAUSES ?= 50
CUTS ?= 50
PROXY_FAULTS ?= 100
SEEDS ?= 1000
FIRST_SEED ?= $(shell date +%s)
ROUNDS ?= 100
# Many tests wait for servers, so there is one worker more than there are processors.
PARALLEL ?= --numprocesses=$$(($$(getconf _NPROCESSORS_ONLN) + 1)) --dist=worksteal
PYTEST = $(BIN)/python -m pytest $(PARALLEL)
# The pure packages: their own tests cover every line and branch. Measuring the others would triple the simulator's time.
COVERED := jute tree watches
AT_OLDEST := tests/backup tests/test_service.py tests/test_private_names.py tests/cli tests/client tests/recipes/test_lock.py \
	tests/api/test_operations.py tests/api/test_streams.py tests/server/test_tls.py tests/migrate/test_data_dir.py

.DEFAULT_GOAL := help
.PHONY: help run test oldest lint bench interop crash drill sim fencing mutants news

help: ## this list
	@grep -E '^[a-z]+:.*##' Makefile | sed -E 's/:[^#]*##/\t/'

run: $(VENV)/installed ## one member: clients on 2181, admin on 127.0.0.1:8080, data in ./znoded-data
	$(BIN)/twistd --nodaemon --pidfile= znoded $(ARGS)

test: $(VENV)/installed-test ## the tests that need nothing but Python
	$(PYTEST) $(COVERED:%=tests/%) $(COVERED:%=--cov=znoded/%) --cov-fail-under=100
	$(PYTEST) $(COVERED:%=--ignore=tests/%)

oldest: $(BIN)/python ## a member, a cluster, the API and the recipes, from a wheel, with the oldest libraries that are declared
	$(PYTHON) -m venv --clear $(VENV)-oldest
	$(BIN)/python -m tests.lower_bounds > $(VENV)-oldest/bounds.txt
	$(VENV)-oldest/bin/pip install --quiet --constraint $(VENV)-oldest/bounds.txt '.[backup,client,recipes,sasl]' hypothesis pytest-twisted pytest-xdist
	diff --recursive conf $(VENV)-oldest/share/znoded/conf
	$(VENV)-oldest/bin/python -m pytest $(PARALLEL) -W ignore::DeprecationWarning $(AT_OLDEST)

lint: $(VENV)/installed-lint ## types and style
	$(BIN)/ruff check .
	$(BIN)/ruff format --check --quiet .
	$(BIN)/mypy --strict

interop: $(VENV)/installed-interop ## foreign clients, those that are installed; see tests/interop/README.md
	if command -v micromamba >/dev/null && ! [ -e $(TOOLS)/bin/minio ]; then \
		micromamba create --quiet --yes --prefix $(CURDIR)/$(TOOLS) --channel conda-forge minio-server; fi
	if command -v npm >/dev/null; then npm ci --silent --prefix tests/interop/clients/node; fi
	$(PYTEST) --dist=loadfile -m interop tests/interop tests/fencing

crash: $(VENV)/installed-test ## cut, kill and damage, the long way; KILLS=200 says how often the server is killed
	$(PYTEST) -m 'crash or slow' --ignore=tests/simulation
	$(BIN)/python -m tests.crash.kill_under_load --rounds $(KILLS)

drill: $(VENV)/installed-test ## three members and two proxies under load: KILLS=200 PAUSES=50 CUTS=50 of leaders, PROXY_FAULTS=100
	$(BIN)/python -m tests.cell_drill --kills $(KILLS) --pauses $(PAUSES) --cuts $(CUTS) --proxy-faults $(PROXY_FAULTS)

sim: $(VENV)/installed-test ## simulated cells under trouble, cores and whole members; SEEDS=1000 says how many, new ones each time
	$(BIN)/python -m tests.zab_raft.core.simulation --seeds $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m tests.simulation --seeds $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m tests.simulation.migration --seeds $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m pytest -m slow tests/simulation

fencing: $(VENV)/installed-test ## tokens and plain locks under pauses, kills and cuts: SEEDS=1000 simulated, ROUNDS=100 real
	$(BIN)/python -m tests.simulation.locks $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m tests.fencing --seeds $(FIRST_SEED) $(SEEDS) --rounds $(ROUNDS)

mutants: $(VENV)/installed-test ## take out each guard of Raft, its log and the order of sessions: the tests have to notice
	$(BIN)/python -m tests.mutants

bench: $(VENV)/installed-test ## speed beside ZooKeeper, scale and costs, see docs/performance.md
	$(BIN)/python -m bench
	$(BIN)/python -m bench.scale
	$(BIN)/python -m bench.costs

news: $(VENV)/installed-lint ## what the next release will say
	$(BIN)/towncrier build --draft --version next

$(BIN)/python:
	$(PYTHON) -m venv $(VENV)

# pip does not compile an editable install; where Python writes no bytecode, each start would compile it again.
$(VENV)/installed: $(BIN)/python setup.cfg pyproject.toml
	$(BIN)/pip install --quiet --editable .
	$(BIN)/python -m compileall -q znoded
	touch $@

$(VENV)/installed-test: $(VENV)/installed
	$(BIN)/pip install --quiet --editable '.[test]'
	touch $@

$(VENV)/installed-lint: $(VENV)/installed-test
	$(BIN)/pip install --quiet --editable '.[test,lint]'
	touch $@

$(VENV)/installed-interop: $(VENV)/installed-test tests/interop/requirements.txt
	$(BIN)/pip install --quiet --requirement tests/interop/requirements.txt
	touch $@
