# Every target sets up what it needs in .venv by itself: Python 3.14 and make are enough.

PYTHON ?= python3.14
IS_SUPPORTED := -c 'import sys; sys.exit(sys.version_info[:2] != (3, 14))'
VENV := .venv
BIN := $(VENV)/bin
READY := $(VENV)/.ready
TOOLS_READY := $(VENV)/.tools
PIP := $(BIN)/python -m pip
# Pins what pip installs to build a package, too.
PINS := -c constraints.txt --build-constraint constraints.txt
PINNED := install --quiet --disable-pip-version-check $(PINS)
CLIENTS := .venv/clients
CLIENTS_READY := $(CLIENTS)/.ready
WITH_NODE := PATH="$(CURDIR)/$(CLIENTS)/bin:$$PATH"
LOWEST := .venv/lowest
AUDIT := .venv/audit
BOM := .venv/bom
DOCS := .venv/docs
DOCS_READY := $(DOCS)/.ready
DASHBOARD := app/kotoba_server/gateway/page/index.html
DASHBOARD_SOURCES := $(shell find clients/dashboard clients/typescript/src -name node_modules -prune -o -type f -print)

# Tests start hundreds of processes, and with this set each would recompile the whole project.
unexport PYTHONDONTWRITEBYTECODE

FAST_TESTS := $(addprefix tests/cluster_core/,common cypher graph raft replication storage topology txn)

HASH_SEED ?= 0
SEEDED := PYTHONHASHSEED=$(HASH_SEED) $(BIN)/python
PYTEST := $(SEEDED) -m pytest --durations 10
PARALLEL := -n 2 --dist worksteal
LOWEST_PYTEST := PYTHONHASHSEED=$(HASH_SEED) $(LOWEST)/bin/python -m pytest $(PARALLEL)
TELEMETRY_TESTS := tests/app/gateway/test_traces.py
# Slow tests that depend on the libraries for WebSockets, Arrow, search, TLS and the command line.
LIBRARY_TESTS := tests/app/bolt/test_websocket.py tests/app/importer tests/app/peers/test_mutual_tls.py \
  $(addprefix tests/app/cli/test_,command_lines.py export_formats.py export_sources.py starting.py windows.py) \
  $(addprefix tests/clients/python/test_,closing.py conversions.py loading.py secure_cluster.py) \
  tests/app/gateway/test_feed_processes.py tests/cluster_core/search/test_text_structure.py
REAL_TIME := $(PYTEST) $(PARALLEL) --ignore=tests/simulation
# At the lowest priority, a test may wait long for a core.
VIRTUAL_TIME := $(PYTEST) $(PARALLEL) --timeout 3600 tests/simulation
SIMULATE := $(SEEDED) -m tests.simulation --nodes 3 5 --detach-clients 1 --unique-key-clients 2 --edge-batch-clients 1 --cypher-clients 2 --isolation-clients 1 --cached-readers 1 --search-clients 1 --large-statements --tenant-every 11 --sharded-every 9

# Prerequisites that may be missing; tests/prerequisites.py has their names.
export WAIVE
comma := ,
waived_or_fail = $(if $(filter $(1),$(subst $(comma), ,$(WAIVE))),echo "waived: $(2)",{ echo "$(2); to run without it, set WAIVE=$(1)" >&2; exit 2; })

CACHE ?= on
SEEDS ?= 1000
FIRST ?= 0
COUNT ?= 2000
SECONDS ?= 60
BASE ?= HEAD
REGRESSION_SEEDS ?= --regressions
PASSED := $(VENV)/passed

.PHONY: help run docs reference demo check release test test-fast test-slow test-full test-all all-real-time all-virtual-time slow-real-time slow-virtual-time full-real-time full-virtual-time test-install test-containers test-kubernetes test-unpinned test-lowest test-beside explore audit lint sim sim-ci sim-mutants fuzz tck tck-all manual oracle regressions soak figures bench bench-graph bench-cypher bench-bolt clients dashboard screenshots clean

help:
	@echo "Run"
	@echo "  make run              start three servers with a dashboard, until Ctrl-C; their data stays in dev-data/"
	@echo "  make demo             start three servers, load a graph, kill the leader"
	@echo "Test"
	@echo "  make check            the quick tests that uncommitted changes affect, or those since BASE=<commit>"
	@echo "  make lint             formatting, lints, types and import layers"
	@echo "  make test-fast        unit tests of the core, without processes or simulation"
	@echo "  make test             the quick tests, which need no other program"
	@echo "  make test-slow        the other tests of the CI gate: simulations, real clusters, a browser"
	@echo "  make test-full        the tests that are not in the CI gate"
	@echo "  make test-all         every test, mutant and TCK mode: TCK=<its folder> WAIVE=docker RESUME=1"
	@echo "  make test-install     try the installation instructions; test-containers tries those for Docker"
	@echo "  make test-kubernetes  try the Helm chart in pods, on the cluster that KOTOBA_TEST_KUBE_CONTEXT names"
	@echo "  make test-unpinned    the quick tests, with the newest allowed version of each package"
	@echo "  make test-lowest      the quick tests, with the oldest allowed version of each library"
	@echo "  make test-beside      resolve and run the package beside the current releases of popular libraries"
	@echo "Search for faults"
	@echo "  make explore          the randomized tests, with fresh seeds"
	@echo "  make sim              simulate clusters under all faults: SEEDS=1000 FIRST=0"
	@echo "  make sim-ci           simulate the regression seeds, and six fixed ones"
	@echo "  make sim-mutants      break each safety rule on purpose, and report which check detects it"
	@echo "  make fuzz             send malformed input to a server: SECONDS=60 FIRST=0"
	@echo "  make soak             kill, pause and partition real processes, for a minute per test"
	@echo "  make audit            look up known vulnerabilities of the pinned Python and npm packages"
	@echo "Compare"
	@echo "  make tck              run the openCypher TCK: TCK=<its folder> ONLY=clauses/match CACHE=on|off|evicting|reopened|sharded|compiled"
	@echo "  make tck-all          run it in each of those modes"
	@echo "  make manual           run the examples of Neo4j's Cypher manual: MANUAL=<its folder> ONLY=clauses/set"
	@echo "  make oracle           compare answers with those of a real Neo4j: FIRST=0 COUNT=2000"
	@echo "  make regressions      compare results, waits and cost with the previous release and Neo4j: FIRST=0"
	@echo "Measure"
	@echo "  make figures          run every command of the benchmarks page, or those of ONLY='Cypher,Batches'"
	@echo "  make bench            measure writes, reads and failover, beside etcd if it is installed"
	@echo "  make bench-graph      measure loading and traversing 100,000 nodes and 500,000 edges"
	@echo "  make bench-cypher     measure Cypher reads, beside Neo4j if Maven is installed"
	@echo "  make bench-bolt       measure small transactions, beside Neo4j if Maven is installed"
	@echo "Build"
	@echo "  make clients          regenerate the OpenAPI document and the Python and TypeScript clients"
	@echo "  make dashboard        rebuild the dashboard"
	@echo "  make docs             build the manual as a site with search, in site/"
	@echo "  make reference        regenerate the command-line and configuration references"
	@echo "  make screenshots      retake the screenshots in README.md and docs/"
	@echo "  make release          build the server, the clients, the Helm chart and the manual in dist/; needs helm"
	@echo "  make clean            remove .venv and caches"

# An environment of an older Python is replaced.
$(READY): pyproject.toml constraints.txt cluster_core/common/release.py
	@$(PYTHON) $(IS_SUPPORTED) || \
	  { echo "Python 3.14 is needed; run make PYTHON=/path/to/python3.14" >&2; exit 2; }
	@test -e $(VENV)/pyvenv.cfg || $(PYTHON) -m venv $(VENV)
	@$(BIN)/python $(IS_SUPPORTED) 2>/dev/null || $(PYTHON) -m venv --clear $(VENV)
	@echo "setting up $(VENV) (once; takes a minute)"
	@$(PIP) install --quiet --disable-pip-version-check -c constraints.txt --upgrade pip
	@$(PIP) $(PINNED) --group dev -e .
	@PIP_CONSTRAINT= $(PIP) install --quiet --disable-pip-version-check --no-warn-conflicts --upgrade --target $(VENV)/earlier --group earlier
	@touch $(READY)

# The large packages that only slow tests need.
$(TOOLS_READY): $(READY)
	@$(PIP) $(PINNED) --group browser --group languages --group s3
	@touch $(TOOLS_READY)

# A separate environment that has only the clients' declared dependencies.
$(CLIENTS_READY): clients/requirements.txt clients/typescript/package-lock.json clients/dashboard/package-lock.json | $(READY)
	@echo "setting up $(CLIENTS), with Node.js (once; half a minute)"
	@test -x $(CLIENTS)/bin/python || $(PYTHON) -m venv --without-pip $(CLIENTS)
	@$(PIP) --python $(CLIENTS) install --quiet --disable-pip-version-check \
	  --build-constraint constraints.txt -r clients/requirements.txt -e clients/python
	@for package in typescript dashboard; do $(WITH_NODE) \
	  npm ci --prefix clients/$$package --ignore-scripts --no-audit --no-fund --loglevel=error >/dev/null || exit; done
	@touch $(CLIENTS_READY)

$(DOCS_READY): pyproject.toml constraints.txt | $(READY)
	@test -x $(DOCS)/bin/python || $(PYTHON) -m venv --without-pip $(DOCS)
	@$(PIP) --python $(DOCS) $(PINNED) --group docs
	@touch $(DOCS_READY)

# An installation builds the dashboard through clients/dashboard/hatch_build.py instead.
$(DASHBOARD): $(DASHBOARD_SOURCES) | $(CLIENTS_READY)
	@$(WITH_NODE) npm run --prefix clients/dashboard --silent build

run: $(READY)
	@$(BIN)/kotoba-cluster dev

demo: $(READY)
	@$(BIN)/kotoba-cluster demo

test: $(READY) $(CLIENTS_READY) $(DASHBOARD)
	$(PYTEST) $(PARALLEL) -m "not slow"

check: $(READY) $(CLIENTS_READY) $(DASHBOARD)
	paths=$$($(BIN)/python -m tests.selection '$(BASE)') && $(PYTEST) $(PARALLEL) -m "not slow" $$paths

test-fast: $(READY)
	$(PYTEST) $(PARALLEL) -m "not (slow or process or simulation)" $(FAST_TESTS)

test-slow: $(TOOLS_READY) $(CLIENTS_READY) $(DASHBOARD)
	$(PYTEST) $(PARALLEL) -m "slow and not full"

# Tests in real time wait for timers and servers. Those in virtual time take the CPU that they leave.
# With --keep-going, every stage runs whatever the others report.
test-all: $(READY) $(CLIENTS_READY) $(DASHBOARD)
	@$(if $(RESUME),,rm -rf $(PASSED))
	@$(MAKE) --no-print-directory -j 2 all-real-time all-virtual-time

all-real-time:
	@$(MAKE) -j 1 $(addprefix stage-,test slow-real-time full-real-time test-install test-containers test-kubernetes test-unpinned test-lowest test-beside)

all-virtual-time:
	@nice -n 19 $(MAKE) -j 1 $(addprefix stage-,sim-ci tck-all full-virtual-time)

# A stage records the commit on which it has passed, for RESUME=1.
stage-%:
	@mkdir -p $(PASSED)
	@$(if $(and $(RESUME),$(wildcard $(PASSED)/$*)),echo "$*: passed on $$(cat $(PASSED)/$*)",$(MAKE) $*)
	@test -f $(PASSED)/$* || git describe --always --dirty > $(PASSED)/$*

slow-real-time: $(TOOLS_READY) $(CLIENTS_READY) $(DASHBOARD)
	$(REAL_TIME) -m "slow and not full"

full-real-time: $(TOOLS_READY) $(CLIENTS_READY) $(DASHBOARD)
	$(REAL_TIME) -m full

slow-virtual-time: $(READY)
	$(VIRTUAL_TIME) -m "slow and not full"

# One session for both tiers, in which mutants share their control runs.
full-virtual-time: $(READY)
	$(VIRTUAL_TIME) -m slow

test-full: $(TOOLS_READY) $(CLIENTS_READY) $(DASHBOARD)
	$(PYTEST) $(PARALLEL) -m full

test-install: $(READY) $(CLIENTS_READY)
	$(PYTEST) -n 0 tests/installed/test_pip.py tests/installed/test_systemd.py tests/installed/test_uvicorn.py

test-containers: $(READY)
	$(PYTEST) -n 0 tests/installed/test_containers.py

test-kubernetes: $(READY)
	$(PYTEST) -n 0 tests/installed/test_pods.py

# What `pip install .` gets today.
test-unpinned: $(CLIENTS_READY) $(DASHBOARD)
	rm -rf .venv/unpinned
	@$(MAKE) --no-print-directory test VENV=.venv/unpinned PINS=

# Extras raise some bounds, so they come last.
test-lowest: $(READY) $(CLIENTS_READY) $(DASHBOARD)
	rm -rf $(LOWEST)
	$(BIN)/python -m tests.lowest_versions > $(LOWEST).txt
	@$(MAKE) --no-print-directory $(LOWEST)/.ready VENV=$(LOWEST) PINS="-c $(LOWEST).txt"
	$(LOWEST_PYTEST) -m "not slow" $(addprefix --ignore=,$(TELEMETRY_TESTS))
	$(LOWEST_PYTEST) -m slow $(LIBRARY_TESTS)
	$(BIN)/python -m tests.lowest_versions neo4j telemetry > $(LOWEST).txt
	$(LOWEST)/bin/python -m pip install --quiet --disable-pip-version-check -r $(LOWEST).txt
	$(LOWEST_PYTEST) $(TELEMETRY_TESTS) tests/app/importer/test_bolt_source.py tests/app/cli/test_bolt_import.py

test-beside: $(READY)
	@$(PIP) $(PINNED) --group resolver
	$(PYTEST) -n 0 tests/installed/test_other_libraries.py

explore: HASH_SEED := random
explore: $(TOOLS_READY) $(CLIENTS_READY) $(DASHBOARD)
	$(SIMULATE) --backups --first now --for $(SECONDS)
	KOTOBA_TEST_SEED=now $(PYTEST) $(PARALLEL) --hypothesis-profile random -m "not (full or simulation)"
	KOTOBA_TEST_SEED=now $(PYTEST) -n 0 tests/process/test_members.py tests/fuzz/test_schema.py tests/installed/test_uvicorn.py

lint: $(READY) $(CLIENTS_READY)
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports
	@$(WITH_NODE) npm run --prefix clients/dashboard --silent check

# Not in a tier: its verdict on a commit changes whenever an advisory is published.
audit: $(READY) $(CLIENTS_READY)
	@test -x $(AUDIT)/bin/python || $(PYTHON) -m venv --without-pip $(AUDIT)
	@$(PIP) --python $(AUDIT) $(PINNED) --group audit
	status=0; \
	  $(AUDIT)/bin/pip-audit --strict --no-deps --disable-pip --requirement constraints.txt || status=1; \
	  for package in typescript dashboard; do $(WITH_NODE) npm audit --prefix clients/$$package || status=1; done; \
	  exit $$status

sim: $(READY)
	@$(SIMULATE) --backups --first $(FIRST) --count $(SEEDS)

# These seeds cover every mode: 8 is sharded, 10 has timed slices, 11 a tenant, and 12 an upgrade.
sim-ci: $(READY)
	@$(SIMULATE) $(REGRESSION_SEEDS) --first 8 --count 6 --seconds 5

sim-mutants: $(READY)
	@$(SEEDED) -m tests.simulation.mutants

fuzz: $(READY)
	KOTOBA_FUZZ_SECONDS=$(SECONDS) KOTOBA_FUZZ_FIRST=$(patsubst 0,now,$(FIRST)) \
	  $(BIN)/python -m pytest -q -s --timeout 0 tests/fuzz

tck: $(READY)
ifdef TCK
	@$(SEEDED) -m tests.tck "$(TCK)" '$(value ONLY)' --cache $(CACHE)
else
	@$(call waived_or_fail,tck,TCK does not name the folder of the openCypher TCK)
endif

tck-all: $(READY)
	@status=0; for cache in on off evicting reopened sharded compiled; do $(MAKE) --no-print-directory tck CACHE=$$cache || status=1; done; exit $$status

manual: $(READY)
	@$(BIN)/python -m tests.cypher_manual "$(or $(MANUAL),$(error set MANUAL to a checkout of neo4j/docs-cypher))" '$(value ONLY)'

oracle: $(READY) $(CLIENTS_READY)
	@$(SEEDED) -m tests.oracle --seed $(FIRST) --count $(COUNT)

regressions: $(READY) $(CLIENTS_READY)
	@$(BIN)/python -m pytest -q tests/app/protocols/test_released_behaviour.py tests/process/test_mixed_backups.py \
		tests/process/test_mixed_clients.py tests/process/test_mixed_commands.py \
		tests/app/importer/test_released_imports.py
	@$(SEEDED) -m tests.oracle.pinned --seed $(FIRST) --count 400
	@$(SEEDED) -m tests.oracle.regressions --seed $(FIRST)

soak: $(TOOLS_READY)
	KOTOBA_TEST_SEED=now KOTOBA_SOAK_SECONDS=60 $(BIN)/python -m pytest -s tests/process

figures: $(READY)
	@$(PIP) $(PINNED) --group charts
	@$(BIN)/python -m benchmarks.figures --only "$$ONLY"

bench: $(READY)
	@$(BIN)/python -m benchmarks point-operations

bench-graph: $(READY)
	@$(BIN)/python -m benchmarks json-queries

bench-cypher: $(READY)
	@$(BIN)/python -m benchmarks cypher

bench-bolt: $(READY)
	@$(BIN)/python -m benchmarks transactions

clients: $(CLIENTS_READY)
	@$(BIN)/python -m kotoba_server.gateway.openapi_export
	@$(BIN)/python clients/python/generate.py
	@$(CLIENTS)/bin/python clients/generate.py

dashboard: $(DASHBOARD)

docs: $(DOCS_READY)
	@$(DOCS)/bin/python docs/assemble.py
	@$(DOCS)/bin/zensical build --strict --clean
	@echo "to read it at http://127.0.0.1:8000, run: $(DOCS)/bin/zensical serve"

reference: $(READY)
	@$(BIN)/python -m kotoba_server.cli.reference > docs/reference/cli.md
	@$(BIN)/python -m kotoba_server.settings > docs/configuration.md

screenshots: $(TOOLS_READY) $(DASHBOARD)
	@$(BIN)/python -m tests.dashboard.screenshots

release: VERSION = $(shell sed -n 's/^VERSION = "\(.*\)"/\1/p' cluster_core/common/release.py)
release: docs $(CLIENTS_READY)
	@command -v helm >/dev/null || { echo "helm is needed to package the chart" >&2; exit 2; }
	@test -x $(BOM)/bin/python || $(PYTHON) -m venv --without-pip $(BOM)
	@$(PIP) --python $(BOM) $(PINNED) --group bom
	rm -rf dist clients/typescript/dist
	$(WITH_NODE) $(PIP) wheel --quiet --disable-pip-version-check --build-constraint constraints.txt --no-deps --wheel-dir dist . ./clients/python
	cd clients/typescript && $(WITH_NODE) npm pack --loglevel=error --pack-destination ../../dist
	helm package helm --destination dist
	cp LICENSE site
	tar -czf dist/manual.tar.gz site
	.ci/wheel-bom $(BIN)/python $(BOM)/bin/cyclonedx-py pyproject.toml dist/kotoba_db_cluster-*.whl
	.ci/wheel-bom $(BIN)/python $(BOM)/bin/cyclonedx-py clients/python/pyproject.toml dist/kotoba_client-*.whl
	$(WITH_NODE) npm run --prefix clients/dashboard --silent bom > dist/kotoba-dashboard-$(VERSION).cdx.json
	.ci/try-wheel "$$(command -v $(PYTHON))" dist/kotoba_db_cluster-*.whl
	cd dist && shasum -a 256 * > SHA256SUMS

clean:
	rm -rf .venv build dist site .cache clients/*/node_modules clients/typescript/dist app/kotoba_server/gateway/page .mypy_cache .ruff_cache .pytest_cache .hypothesis
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
