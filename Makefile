# Everything a developer or a user of this checkout starts. A virtual environment in .venv is made when it is needed.

VENV := .venv
BIN := $(VENV)/bin
INSTALL := $(BIN)/pip install --quiet --constraint constraints.txt
# The system's Python, if it is new enough: distributions build theirs with profile-guided optimisation, version managers
# mostly do not, and then it serves a third fewer requests (docs/reference/performance.md).
IS_USABLE := import ensurepip, sys; sys.exit(sys.version_info < (3, 11))
PYTHON ?= $(shell /usr/bin/python3 -c '$(IS_USABLE)' 2>/dev/null && echo /usr/bin/python3 || echo python3)
# Where `make interop` installs programs that Debian does not have.
TOOLS := .cache/tools
HELM := .cache/helm
KUBERNETES := .cache/kubernetes
NODE := tests/systems/interop/clients/node
KILLS ?= 200
PAUSES ?= 50
CUTS ?= 50
PROXY_FAULTS ?= 100
WIPES ?= 20
SLOW_DISKS ?= 20
DISK_PAUSES ?= 10
SEEDS ?= 1000
# The campaigns (sim, replay, fencing, drill, crash, mutate) try new seeds each time.
FIRST_SEED ?= $(shell date +%s)
ROUNDS ?= 100
LOGS ?= 200
MINUTES ?= 20
MEMORY_MB ?= 700
RETENTIONS ?= 700
MUTANTS ?= 1000
# The share of generated mutants that `make test` kills at least: see docs/internals/test-tools.md.
KILLED_PERCENT := 65
CONSUMERS ?= kafka hbase hadoop solr clickhouse spark bookkeeper pulsar helix zuul tooz
# The newest Python that znoded supports, which `make replay` compares with.
NEWEST := .cache/python-3.15
# Many tests wait for servers, so there are more workers than processors. A file's tests share a worker and its servers.
SPARE_WORKERS := 1
ci-tests servers interop releases: SPARE_WORKERS := 2
PARALLEL ?= --numprocesses=$$(($$(getconf _NPROCESSORS_ONLN) + $(SPARE_WORKERS))) --maxprocesses=12 --dist=loadfile --no-loadscope-reorder
PYTEST = $(BIN)/python -m pytest $(PARALLEL) --durations=15 --durations-min=5
# For tests that only compute.
BY_TEST := --numprocesses=logical --dist=worksteal
# The parts of `make full`, and the sizes at which its campaigns take at most 30 minutes each on two cores.
PARTS := units servers crash scenarios fixed-seeds planted rare-bugs planted-migration sim replay fencing mutants mutate \
	model explore drill zones partitions soak endurance interop migration releases oldest bench-tests kubernetes containers \
	rollout consumers
FULL_SIZES := SEEDS=100 LOGS=60 ROUNDS=30 KILLS=20 PAUSES=4 CUTS=4 PROXY_FAULTS=10 WIPES=4 SLOW_DISKS=2 DISK_PAUSES=2 \
	MUTANTS=200
# The pure packages: their own tests cover every line and branch. Measuring the others would triple the simulator's time.
COVERED := jute tree watches
SEARCHING := $(patsubst %,tests/methods/simulation/test_%.py,backpressure features locks planted simulation streams)
AT_OLDEST := tests/member/backup tests/daemon/test_service.py tests/test_private_names.py tests/cli tests/client tests/recipes/test_lock.py \
	tests/api/test_operations.py tests/api/test_streams.py tests/net/tls/test_contexts.py tests/net/tls/test_sockets.py \
	tests/migrate/files/test_data_dir.py tests/net/tls/test_transport.py tests/access/test_tls_tables.py \
	tests/zab_raft/storage/test_lmdb_engines.py
# The libraries and the client commands.
SERVER_ONLY := migrate/console.py backup/recover.py backup/replacement.py backup/restore.py
ON_WINDOWS := $(addprefix znoded/,client fencing library_core profiles recipes testing jute \
	command.py command_dispatch.py command_table.py common/platforms.py) \
	$(filter-out $(addprefix znoded/cli/,$(SERVER_ONLY)),$(wildcard znoded/cli/*.py znoded/cli/*/*.py)) \
	znoded/deploy/init znoded/deploy/rollout

# Without bytecode on disk, each pytest worker and each server that a test starts compiles its imports again.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help run test quick ci-tests coverage full $(PARTS) lint laptop bench helm control-plane minio newest-python seeds docs news dist hooks

help: ## list these targets
	@grep -E '^[a-z-]+:.*##' Makefile | sed -E 's/:[^#]*##/\t/'
	@echo 'Each part of `make full` is a target too: $(PARTS)'

run: $(VENV)/installed ## run one member: clients on localhost:2181, admin on 127.0.0.1:8080, data in ./znoded-data; ARGS="--client :2181" serves other machines
	$(BIN)/twistd --nodaemon --pidfile= znoded $(ARGS)

# The marker `tier` says which tests a --tier has: see CONTRIBUTING.md.
test: $(VENV)/installed-test ## run the tests for every change; they need only Python
	$(PYTEST) --tier=test

quick: test

ci-tests: $(VENV)/installed-interop ## run the tests that .ci/run adds to `make test`
	$(PYTEST) --tier=ci

coverage: $(VENV)/installed-test ## check that the tests of the pure packages cover every line and branch
	$(PYTEST) $(BY_TEST) --tier=test $(COVERED:%=tests/%) $(COVERED:%=--cov=znoded/%) --cov-fail-under=100

full: ## run all that CI leaves out, which takes hours; PARTS="servers sim" chooses some, see CONTRIBUTING.md
	$(MAKE) --jobs=1 --keep-going $(PARTS) $(FULL_SIZES) $(MAKEOVERRIDES)

units scenarios fixed-seeds planted rare-bugs planted-migration: $(VENV)/installed-test
	$(PYTEST) $(BY_TEST) --tier=$@

servers: $(VENV)/installed-test
	$(PYTEST) --tier=$@

bench-tests: $(VENV)/installed-bench
	$(PYTEST) --tier=$@

releases: $(VENV)/installed-interop
	$(PYTEST) --tier=$@

zones:
	$(MAKE) drill DEPLOYMENT=reference

oldest: $(BIN)/python ## test the wheel with the oldest supported version of each library
	$(PYTHON) -m venv --clear $(VENV)-oldest
	$(BIN)/python -m tests.lower_bounds > $(VENV)-oldest/bounds.txt
	$(VENV)-oldest/bin/pip install --quiet --constraint $(VENV)-oldest/bounds.txt '.[backup,sasl]' greenlet hypothesis psutil pytest-timeout pytest-twisted pytest-xdist
	diff --recursive conf $(VENV)-oldest/share/znoded/conf
	$(VENV)-oldest/bin/python -m pytest $(PARALLEL) -W ignore::DeprecationWarning $(AT_OLDEST)

lint: $(VENV)/installed-lint ## check style and types
	$(BIN)/ruff check .
	$(BIN)/ruff format --check --quiet .
	$(BIN)/mypy --strict
	$(BIN)/mypy --strict --platform darwin --cache-dir .mypy_cache/darwin
	$(BIN)/mypy --strict --platform win32 --cache-dir .mypy_cache/win32 --follow-imports silent $(ON_WINDOWS)

laptop: $(VENV)/installed-test ## test the fixtures, the libraries and `znoded serve`, as the workflow does on macOS
	$(PYTEST) tests/testing tests/systems/platforms tests/client

interop: $(VENV)/installed-interop helm minio $(NODE)/node_modules ## test with the third-party clients and tools that are installed; see tests/systems/interop/README.md
	$(PYTEST) --tier=interop

minio:
	if command -v micromamba >/dev/null && ! [ -e $(TOOLS)/bin/minio ]; then \
		micromamba create --quiet --yes --prefix $(CURDIR)/$(TOOLS) --channel conda-forge minio-server; fi

$(NODE)/node_modules: $(NODE)/package-lock.json
	if command -v npm >/dev/null; then npm ci --silent --prefix $(NODE) && touch $@; fi

newest-python:
	if command -v micromamba >/dev/null && ! [ -e $(NEWEST)/installed ]; then \
		micromamba create --quiet --yes --prefix $(CURDIR)/$(NEWEST) --channel conda-forge python=3.15 pip && \
		$(NEWEST)/bin/python -m pip install --quiet --constraint constraints.txt fastcrc lmdb && touch $(NEWEST)/installed; fi

helm:
	if command -v micromamba >/dev/null && ! [ -e $(HELM)/bin/helm ]; then \
		micromamba create --quiet --yes --prefix $(CURDIR)/$(HELM) --channel conda-forge kubernetes-helm; fi

control-plane:
	if command -v micromamba >/dev/null && ! [ -e $(KUBERNETES)/bin/kube-apiserver ]; then \
		micromamba create --quiet --yes --prefix $(CURDIR)/$(KUBERNETES) --channel conda-forge \
			kubernetes-server=1.34 kubernetes-client=1.34 etcd; fi

kubernetes: $(VENV)/installed-test helm control-plane ## test the Helm chart under Kubernetes' own controllers; ARGS=--short runs one case
	$(BIN)/python -m tests.systems.kubernetes $(ARGS)

containers: $(VENV)/installed-test ## test the image, the compose file's commands and the systemd unit; needs root; see docs/operate/systemd.md
	$(BIN)/python -m tests.deploy.container.base
	unshare --net --pid --mount-proc --fork --kill-child $(BIN)/python -m pytest tests/deploy/container/check_*.py

rollout: $(VENV)/installed-test ## set up and change a cluster as the manual says, with Ansible and sshd; needs root; see CONTRIBUTING.md
	$(INSTALL) 'ansible-core>=2.14' ansible-lint
	PATH="$(abspath $(BIN)):$$PATH" ansible-lint --offline --profile production conf/deploy*.yml
	$(BIN)/python -m pytest --capture=no tests/systems/ansible/check_*.py $(ARGS)

migration: $(VENV)/installed-interop ## test `znoded migrate run` with TLS, kills and failures; ZNODED_ENSEMBLE_VERSION chooses the ZooKeeper version
	$(BIN)/python -m pytest -s tests/systems/interop/migration/test_in_place.py tests/systems/interop/migration/variants.py

crash: $(VENV)/installed-test ## run the slow tests of power loss and corruption, then kill a server under load KILLS=200 times
	$(PYTEST) --tier=crash
	$(BIN)/python -m tests.faults.crash.kill_under_load --rounds $(KILLS) --seed $(FIRST_SEED)

drill: $(VENV)/installed-test ## inject faults into three members and two proxies under load: KILLS=200 PAUSES=50 CUTS=50 of leaders, PROXY_FAULTS=100 WIPES=20 SLOW_DISKS=20 DISK_PAUSES=10; DEPLOYMENT=reference takes zones from five voters instead
ifeq ($(DEPLOYMENT),reference)
	$(BIN)/python -m tests.faults.drill --reference --seed $(FIRST_SEED)
else
	$(BIN)/python -m tests.faults.drill --kills $(KILLS) --pauses $(PAUSES) --cuts $(CUTS) --proxy-faults $(PROXY_FAULTS) \
		--wipes $(WIPES) --slow-disks $(SLOW_DISKS) --disk-pauses $(DISK_PAUSES) --seed $(FIRST_SEED)
endif

soak: $(VENV)/installed-test ## overload three members and a proxy for MINUTES=20 with MEMORY_MB=700 each, then fill and empty the tree
	$(BIN)/python -m tests.faults.soak --minutes $(MINUTES) --memory-mb $(MEMORY_MB) $(ARGS)

endurance: $(VENV)/installed-test ## look for leaks in RETENTIONS=700 short retentions of the history, with backups, elections and restarts
	$(BIN)/python -m tests.faults.endurance --retentions $(RETENTIONS) $(ARGS)

partitions: $(VENV)/installed-test ## test packet loss, partitions and MTU faults in network namespaces; SCENARIOS="loss ..." chooses some
	$(BIN)/python -m tests.faults.partitions $(SCENARIOS)
	$(BIN)/python -m tests.faults.partitions --workers 1 --tls $(SCENARIOS)

sim: $(VENV)/installed-test ## simulate the Raft core, whole clusters and migrations under random faults, with SEEDS=1000 new seeds
	$(BIN)/python -m tests.zab_raft.core.simulation --seeds $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m tests.methods.simulation --seeds $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m tests.methods.simulation.migration --seeds $(FIRST_SEED) $(SEEDS)
	$(PYTEST) tests -m hypothesis --hypothesis-seed=$(FIRST_SEED)

seeds: $(VENV)/installed-test ## save the seeds that the simulator's searches try first, when those tests have become slow
	ZNODED_SAVE_FIRST_SEEDS=1 $(BIN)/python -m pytest $(SEARCHING) -k 'not failed_once'

replay: $(VENV)/installed-test newest-python ## check that LOGS=200 generated logs give the same state in every process, in the last release and, with micromamba, on the newest Python
	$(BIN)/python -m tests.methods.replay --seeds $(FIRST_SEED) $(LOGS) $$([ ! -e $(NEWEST)/installed ] || echo --python $(NEWEST)/bin/python)
	$(BIN)/python -m tests.methods.replay --seeds $(FIRST_SEED) $(LOGS) --release

fencing: $(VENV)/installed-test ## test fencing tokens and locks under pauses, kills and partitions: SEEDS=1000 simulated runs, ROUNDS=100 real rounds
	$(BIN)/python -m tests.methods.simulation.locks $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m tests.client.lock_simulation $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m tests.client.loop_simulation $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m tests.recipes.simulated $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m tests.recipes.simulated.loop_contention $(FIRST_SEED) $(SEEDS)
	$(BIN)/python -m tests.fencing --seed $(FIRST_SEED) --rounds $(ROUNDS)

mutants: $(VENV)/installed-interop $(VENV)/installed-lint ## remove each guard of Raft, storage, sessions and access from a copy of the source; a test must fail
	$(BIN)/python -m tests.methods.mutants
	$(BIN)/python -m pytest --tier=$@

mutate: $(VENV)/installed-lint ## list the generated mistakes that `make test` misses, and fail if they are too many of MUTANTS=1000; ARGS=znoded/api or ARGS="--since main" only lists; needs bubblewrap
	$(BIN)/python -m tests.methods.mutants.generated --seed $(FIRST_SEED) $(or $(ARGS),--sample $(MUTANTS) --expect $(KILLED_PERCENT))

consumers: $(VENV)/installed-test ## test Kafka, HBase, Hadoop, SolrCloud, ClickHouse, Spark, BookKeeper, Pulsar, Helix, Zuul and tooz through failovers; needs Debian, Java, Maven and micromamba
	$(BIN)/python -m pytest --capture=no --timeout=3600 $(CONSUMERS:%=tests/systems/consumers/check_%.py)

explore: $(VENV)/installed-test ## model-check the Raft core: try every order of events within bounds; ARGS="NAME ..." chooses searches
	$(BIN)/python -m tests.zab_raft.core.explore $(ARGS)

model: ## model-check the rules for who may vote; needs spin and gcc
	$(PYTHON) -m tests.methods.model

bench: $(VENV)/installed-bench ## benchmark against ZooKeeper and etcd, and measure scale and costs; see docs/reference/performance.md
	$(BIN)/python -m bench
	$(BIN)/python -m bench --traffic
	$(BIN)/python -m bench.deployment
	$(BIN)/python -m bench.scale
	$(BIN)/python -m bench.failover
	$(BIN)/python -m bench.shards
	$(BIN)/python -m bench.costs
	if command -v etcd >/dev/null; then $(BIN)/python -m bench --etcd; else echo 'etcd is not measured: install etcd-server'; fi
	if command -v etcd >/dev/null && command -v etcdctl >/dev/null; then $(BIN)/python -m bench.interfaces; \
		else echo 'the interfaces are not measured: install etcd-server and etcd-client'; fi

docs: $(VENV)/installed-docs ## build the manual in build/site; fails on a dead link or anchor
	$(BIN)/mkdocs build --strict

news: $(VENV)/installed-lint ## preview the next release's notes
	$(BIN)/towncrier build --draft --version next

# Each wheel is built from its sdist, so it shows what the sdist lacks.
dist: $(VENV)/installed-dist ## build znoded and znoded-client in dist/, check them, and serve from the installed wheels
	rm -rf dist
	$(BIN)/python -m build --quiet
	$(BIN)/python -m build --quiet --no-isolation --outdir dist client
	$(BIN)/twine check --strict dist/*
	$(BIN)/python -m tests.distribution dist

hooks: $(VENV)/installed-lint ## let git run ruff before each commit and mypy before each push
	$(INSTALL) 'pre-commit>=3.2'
	$(BIN)/pre-commit install

$(BIN)/python:
	$(PYTHON) -m venv $(VENV)

# Where Python writes no bytecode, each start would compile its imports again. pip would compile on one core, and not
# an editable install. Like pip, this skips a library's files that are for another Python.
$(VENV)/installed $(VENV)/installed-test: $(BIN)/python setup.cfg pyproject.toml constraints.txt
	$(INSTALL) --no-compile --editable '.$(if $(filter %-test,$@),[test])'
	$(BIN)/python -W ignore -m compileall -qq -j0 -x '/tests?/' znoded $(VENV)/lib || true
	touch $(VENV)/installed $@

$(VENV)/installed-lint: $(VENV)/installed-test
	$(INSTALL) --editable '.[test,lint]'
	touch $@

$(VENV)/installed-docs: $(VENV)/installed
	$(INSTALL) --editable '.[docs]'
	touch $@

$(VENV)/installed-dist: $(VENV)/installed
	$(INSTALL) 'build>=1.4' 'hatchling>=1.27' 'twine>=6.1'
	touch $@

$(VENV)/installed-bench: $(VENV)/installed-test bench/requirements.txt
	$(INSTALL) --requirement bench/requirements.txt
	touch $@

$(VENV)/installed-interop: $(VENV)/installed-test tests/systems/interop/requirements.txt
	$(INSTALL) --requirement tests/systems/interop/requirements.txt
	touch $@
