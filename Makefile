# Every target sets up what it needs in .venv by itself: Python 3.11 to 3.14 and make are enough.

PYTHON ?= python3
BIN := .venv/bin
READY := .venv/.ready
CLIENTS := .venv/clients
CLIENTS_READY := $(CLIENTS)/.ready
DASHBOARD := app/kotoba_server/gateway/page/index.html
DASHBOARD_SOURCES := $(shell find clients/dashboard clients/typescript/src -name node_modules -prune -o -type f -print)

# Tests start hundreds of processes: with this set, each would compile the whole project anew.
unexport PYTHONDONTWRITEBYTECODE

SEEDS ?= 1000
FIRST ?= 0
SECONDS ?= 60

.PHONY: help demo test test-operations test-install test-containers lint sim sim-ci sim-mutants fuzz tck soak bench bench-graph clients dashboard screenshots clean

help:
	@echo "make demo    three nodes, a real graph, a killed leader: see it work (under 3 minutes)"
	@echo "make test    the whole test suite (under 10 minutes)"
	@echo "make test-operations   what takes longer: real nodes that come and go, a browser, mutants"
	@echo "make test-install      what the documents say to install, the demo, the service of systemd; as root, in namespaces"
	@echo "make test-containers   what they say to do with Docker, where an engine answers"
	@echo "make lint    formatting, types, layers"
	@echo "make sim     whole clusters under virtual time, through all faults: SEEDS=1000 FIRST=0"
	@echo "make sim-ci  a minute of it with fresh seeds, and every seed that failed once"
	@echo "make sim-mutants   each rule of safety broken on purpose: who notices, how soon"
	@echo "make fuzz    what peers and clients should never send, to a real node: SECONDS=60 FIRST=0"
	@echo "make tck     the scenarios of openCypher, strictly: TCK=<its folder> ONLY=clauses/match"
	@echo "make soak    real processes killed, stopped and cut off for a minute each"
	@echo "make bench   writes/s, reads/s, failover; beside etcd where it is installed"
	@echo "make bench-graph   100,000 vertices and 500,000 edges: loading, traversals, look-ups"
	@echo "make clients   what is generated of the clients for Python and TypeScript, written anew"
	@echo "make dashboard   the page that nodes serve to browsers, built anew after a change"
	@echo "make screenshots   the pictures of it in README.md and docs/, taken anew: five minutes"
	@echo "make clean   remove .venv and caches"

$(READY): pyproject.toml constraints.txt
	@$(PYTHON) -c 'import sys; sys.exit(not (3, 11) <= sys.version_info < (3, 15))' || \
	  { echo "Python 3.11 to 3.14 is needed; say make PYTHON=/path/to/python3.11" >&2; exit 2; }
	@test -x $(BIN)/python || $(PYTHON) -m venv .venv
	@echo "setting up .venv (once; takes a minute)"
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt "pip>=25.1"
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt --group dev -e .
	@touch $(READY)

# Its own, with what the clients say that they need, and nothing else.
$(CLIENTS_READY): clients/requirements.txt clients/typescript/package-lock.json clients/dashboard/package-lock.json | $(READY)
	@echo "setting up $(CLIENTS), with Node.js (once; half a minute)"
	@$(PYTHON) -m venv --without-pip $(CLIENTS)
	@$(BIN)/python -m pip --python $(CLIENTS) install --quiet --disable-pip-version-check \
	  -r clients/requirements.txt -e clients/python
	@for package in typescript dashboard; do PATH="$(CURDIR)/$(CLIENTS)/bin:$$PATH" \
	  npm ci --prefix clients/$$package --ignore-scripts --no-audit --no-fund --loglevel=error >/dev/null || exit; done
	@touch $(CLIENTS_READY)

# Who installs the project gets it without this: clients/dashboard/hatch_build.py.
$(DASHBOARD): $(DASHBOARD_SOURCES) | $(CLIENTS_READY)
	@PATH="$(CURDIR)/$(CLIENTS)/bin:$$PATH" npm run --prefix clients/dashboard --silent build

demo: $(READY)
	@$(BIN)/kotoba-cluster demo

test: $(READY) $(CLIENTS_READY) $(DASHBOARD)
	$(BIN)/python -m pytest -n 2 --dist worksteal -m "not operations"

test-operations: $(READY) $(CLIENTS_READY)
	$(BIN)/python -m pytest -n 2 --dist worksteal -m operations

test-install: $(READY) $(CLIENTS_READY)
	$(BIN)/python -m pytest -n 0 tests/installed/test_pip.py tests/installed/test_systemd.py

test-containers: $(READY)
	$(BIN)/python -m pytest -n 0 tests/installed/test_containers.py

lint: $(READY) $(CLIENTS_READY)
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports
	@PATH="$(CURDIR)/$(CLIENTS)/bin:$$PATH" npm run --prefix clients/dashboard --silent check

sim: $(READY)
	@$(BIN)/python -m tests.simulation --detach-clients 1 --unique-key-clients 2 --edge-batch-clients 1 --cypher-clients 2 --backups --nodes 3 5 --first $(FIRST) --count $(SEEDS)

sim-ci: $(READY)
	@$(BIN)/python -m tests.simulation --regressions --detach-clients 1 --unique-key-clients 2 --edge-batch-clients 1 --cypher-clients 2 --nodes 3 5 --first now --for 60

sim-mutants: $(READY)
	@$(BIN)/python -m tests.simulation.mutants

fuzz: $(READY)
	KOTOBA_FUZZ_SECONDS=$(SECONDS) KOTOBA_FUZZ_FIRST=$(patsubst 0,now,$(FIRST)) \
	  $(BIN)/python -m pytest -q -s --timeout 0 tests/fuzz

tck: $(READY)
	@$(BIN)/python -m tests.tck "$(or $(TCK),$(error say TCK=<the folder tck of openCypher>))" '$(value ONLY)'

soak: $(READY)
	KOTOBA_SOAK_SECONDS=60 $(BIN)/python -m pytest -s tests/process

bench: $(READY)
	@$(BIN)/python -m benchmarks

bench-graph: $(READY)
	@$(BIN)/python -m benchmarks.graph

clients: $(CLIENTS_READY)
	@$(BIN)/python -m kotoba_server.gateway.openapi_export
	@$(BIN)/python clients/python/generate.py
	@$(CLIENTS)/bin/python clients/generate.py

dashboard: $(DASHBOARD)

screenshots: $(READY) $(DASHBOARD)
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt --group browser
	@$(BIN)/python -m tests.dashboard.screenshots

clean:
	rm -rf .venv clients/*/node_modules clients/typescript/dist app/kotoba_server/gateway/page .mypy_cache .ruff_cache .pytest_cache .hypothesis
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
