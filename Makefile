# Every target sets up what it needs in .venv by itself: Python 3.11 to 3.14 and make are enough.

PYTHON ?= python3
BIN := .venv/bin
READY := .venv/.ready
CLIENTS := .venv/clients
CLIENTS_READY := $(CLIENTS)/.ready
DOCS := .venv/docs
DOCS_READY := $(DOCS)/.ready
DASHBOARD := app/kotoba_server/gateway/page/index.html
DASHBOARD_SOURCES := $(shell find clients/dashboard clients/typescript/src -name node_modules -prune -o -type f -print)

# Tests start hundreds of processes, and with this set each would recompile the whole project.
unexport PYTHONDONTWRITEBYTECODE

FAST_TESTS := $(addprefix tests/cluster_core/,common cypher graph raft replication storage topology txn)

CACHE ?= on
SEEDS ?= 1000
FIRST ?= 0
SECONDS ?= 60

.PHONY: help run docs reference demo test test-fast test-slow test-operations test-install test-containers lint sim sim-ci sim-mutants fuzz tck manual soak bench bench-graph bench-cypher clients dashboard screenshots clean

help:
	@echo "make run              start three servers with a dashboard, until Ctrl-C"
	@echo "make demo             start three servers, load a graph, kill the leader (under 3 minutes)"
	@echo "make test-fast        unit tests of the core, without processes or simulation (under 1 minute)"
	@echo "make test             all tests except the slow ones (under 5 minutes)"
	@echo "make test-slow        the slow tests: real clusters, a browser, long simulations, mutants"
	@echo "make test-install     installation with pip and systemd, other uvicorn versions (needs root)"
	@echo "make test-containers  the Docker instructions, if an engine is running"
	@echo "make lint             formatting, lints, types and import layers"
	@echo "make sim              simulate clusters under all faults: SEEDS=1000 FIRST=0"
	@echo "make sim-ci           simulate fresh seeds for a minute, and all regression seeds"
	@echo "make sim-mutants      break each safety rule on purpose, and report which check detects it"
	@echo "make fuzz             send malformed input to a server: SECONDS=60 FIRST=0"
	@echo "make tck              run the openCypher TCK: TCK=<its folder> ONLY=clauses/match CACHE=on|off|evicting"
	@echo "make manual           run the examples of Neo4j's Cypher manual: MANUAL=<its folder> ONLY=clauses/set"
	@echo "make soak             kill, pause and partition real processes, for a minute per test"
	@echo "make bench            measure writes, reads and failover, beside etcd if it is installed"
	@echo "make bench-graph      measure loading and traversing 100,000 nodes and 500,000 edges"
	@echo "make bench-cypher     measure Cypher reads, beside Ladybug and ArcadeDB if they are installed"
	@echo "make clients          regenerate the OpenAPI document and the Python and TypeScript clients"
	@echo "make dashboard        rebuild the dashboard"
	@echo "make docs             build the manual as a site with search, in site/"
	@echo "make reference        regenerate the command-line and configuration references"
	@echo "make screenshots      retake the screenshots in README.md and docs/ (5 minutes)"
	@echo "make clean            remove .venv and caches"

$(READY): pyproject.toml constraints.txt
	@$(PYTHON) -c 'import sys; sys.exit(not (3, 11) <= sys.version_info < (3, 15))' || \
	  { echo "Python 3.11 to 3.14 is needed; run make PYTHON=/path/to/python3.11" >&2; exit 2; }
	@test -x $(BIN)/python || $(PYTHON) -m venv .venv
	@echo "setting up .venv (once; takes a minute)"
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt "pip>=25.1"
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt --group dev -e .
	@touch $(READY)

# A separate environment that has only the clients' declared dependencies.
$(CLIENTS_READY): clients/requirements.txt clients/typescript/package-lock.json clients/dashboard/package-lock.json | $(READY)
	@echo "setting up $(CLIENTS), with Node.js (once; half a minute)"
	@$(PYTHON) -m venv --without-pip $(CLIENTS)
	@$(BIN)/python -m pip --python $(CLIENTS) install --quiet --disable-pip-version-check \
	  -r clients/requirements.txt -e clients/python
	@for package in typescript dashboard; do PATH="$(CURDIR)/$(CLIENTS)/bin:$$PATH" \
	  npm ci --prefix clients/$$package --ignore-scripts --no-audit --no-fund --loglevel=error >/dev/null || exit; done
	@touch $(CLIENTS_READY)

$(DOCS_READY): pyproject.toml constraints.txt | $(READY)
	@$(PYTHON) -m venv --without-pip $(DOCS)
	@$(BIN)/python -m pip --python $(DOCS) install --quiet --disable-pip-version-check \
	  -c constraints.txt --group docs
	@touch $(DOCS_READY)

# An installation builds the dashboard through clients/dashboard/hatch_build.py instead.
$(DASHBOARD): $(DASHBOARD_SOURCES) | $(CLIENTS_READY)
	@PATH="$(CURDIR)/$(CLIENTS)/bin:$$PATH" npm run --prefix clients/dashboard --silent build

run: $(READY)
	@$(BIN)/kotoba-cluster dev

demo: $(READY)
	@$(BIN)/kotoba-cluster demo

test: $(READY) $(CLIENTS_READY) $(DASHBOARD)
	$(BIN)/python -m pytest -n 2 --dist worksteal -m "not slow"

test-fast: $(READY)
	$(BIN)/python -m pytest -n 2 --dist worksteal -m "not (slow or process or simulation)" $(FAST_TESTS)

test-slow: $(READY) $(CLIENTS_READY) $(DASHBOARD)
	$(BIN)/python -m pytest -n 2 --dist worksteal -m slow

test-operations: test-slow # its earlier name

test-install: $(READY) $(CLIENTS_READY)
	$(BIN)/python -m pytest -n 0 tests/installed/test_pip.py tests/installed/test_systemd.py tests/installed/test_uvicorn.py

test-containers: $(READY)
	$(BIN)/python -m pytest -n 0 tests/installed/test_containers.py

lint: $(READY) $(CLIENTS_READY)
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports
	@PATH="$(CURDIR)/$(CLIENTS)/bin:$$PATH" npm run --prefix clients/dashboard --silent check

sim: $(READY)
	@$(BIN)/python -m tests.simulation --detach-clients 1 --unique-key-clients 2 --edge-batch-clients 1 --cypher-clients 2 --cached-readers 1 --search-clients 1 --large-statements --backups --nodes 3 5 --first $(FIRST) --count $(SEEDS)

sim-ci: $(READY)
	@$(BIN)/python -m tests.simulation --regressions --detach-clients 1 --unique-key-clients 2 --edge-batch-clients 1 --cypher-clients 2 --cached-readers 1 --search-clients 1 --large-statements --nodes 3 5 --first now --for 60

sim-mutants: $(READY)
	@$(BIN)/python -m tests.simulation.mutants

fuzz: $(READY)
	KOTOBA_FUZZ_SECONDS=$(SECONDS) KOTOBA_FUZZ_FIRST=$(patsubst 0,now,$(FIRST)) \
	  $(BIN)/python -m pytest -q -s --timeout 0 tests/fuzz

tck: $(READY)
	@$(BIN)/python -m tests.tck "$(or $(TCK),$(error set TCK to the folder of the openCypher TCK))" '$(value ONLY)' --cache $(CACHE)

manual: $(READY)
	@$(BIN)/python -m tests.cypher_manual "$(or $(MANUAL),$(error set MANUAL to a checkout of neo4j/docs-cypher))" '$(value ONLY)'

soak: $(READY)
	KOTOBA_SOAK_SECONDS=60 $(BIN)/python -m pytest -s tests/process

bench: $(READY)
	@$(BIN)/python -m benchmarks

bench-graph: $(READY)
	@$(BIN)/python -m benchmarks.graph

bench-cypher: $(READY)
	@$(BIN)/python -m benchmarks.cypher

clients: $(CLIENTS_READY)
	@$(BIN)/python -m kotoba_server.gateway.openapi_export
	@$(BIN)/python clients/python/generate.py
	@$(CLIENTS)/bin/python clients/generate.py

dashboard: $(DASHBOARD)

docs: $(DOCS_READY)
	@$(DOCS)/bin/zensical build --strict --clean
	@echo "to read it at http://127.0.0.1:8000, run: $(DOCS)/bin/zensical serve"

reference: $(READY)
	@$(BIN)/python -m kotoba_server.cli.reference > docs/reference/cli.md
	@$(BIN)/python -m kotoba_server.settings > docs/configuration.md

screenshots: $(READY) $(DASHBOARD)
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt --group browser
	@$(BIN)/python -m tests.dashboard.screenshots

clean:
	rm -rf .venv site .cache clients/*/node_modules clients/typescript/dist app/kotoba_server/gateway/page .mypy_cache .ruff_cache .pytest_cache .hypothesis
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
