# The development tasks of this repository. `make` without a target lists them.
# This file and those that it includes must work with GNU make 3.81, the version of macOS.

# Without --norc, bash reads its startup files if its input is a socket, and Debian's fail with -u.
SHELL := /bin/bash --norc -euo pipefail
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# The project installs its own Node. npm itself runs on the system's Node.
BIN := $(CURDIR)/node_modules/.bin
OWN := export PATH="$(BIN):$$PATH";
TEST_NODE := node --experimental-vm-modules --disable-warning=ExperimentalWarning
# jest.config.js enables this cache only for the processes that jest starts.
RUN_TESTS := NODE_COMPILE_CACHE="$(CURDIR)/node_modules/.cache/compiled" exec $(TEST_NODE) tools/test.ts
JEST := $(TEST_NODE) node_modules/jest/bin/jest.js

# Tests in these folders need only the npm packages.
UNIT_TESTS := test/unit% test/sim% test/operator/plan%
SELECTED := $(patsubst ./%,%,$(TESTS))
ONLY_UNIT_TESTS := $(if $(SELECTED),$(if $(filter-out $(UNIT_TESTS),$(SELECTED)),,yes))
# The unit tests of the console also need its packages.
HAS_CONSOLE_TESTS := $(filter test/unit/console%,$(SELECTED))$(filter $(SELECTED:=%),test/unit/console)

include tools/prerequisites.mk tools/install.mk tools/servers.mk tools/runtimes.mk tools/frameworks.mk tools/checks.mk

##@ Run
.PHONY: run demo ask chat serve cluster packages

run: install ## Run a demo in which agents summarize a folder of texts: make run INPUT=dir
	@$(OWN) exec node examples/run.ts $${INPUT:+"$$INPUT"}

demo: install console ## Run a broker with a busy crew of agents, and print the URL of the console
	@$(OWN) exec node examples/demo.ts

ask: install .tools/python/installed ## Run a demo in which Python agents answer a question with a neural network: make ask QUESTION="…" INPUT=dir
	@$(OWN) exec node examples/ask.ts .tools/python/bin/python \
	  "$${QUESTION:-What happens to a task if its worker dies?}" $${INPUT:+"$$INPUT"}

chat: install console chat-page .tools/chat/installed ## Chat with a support agent, on a scripted model or on yours: make chat LLM_URL=… LLM_MODEL=…
	@$(OWN) exec node examples/chat.ts .tools/chat/bin/python

serve: install console ## Run a broker until Ctrl-C: make serve ARGS="--port 6000"
	@exec ./agenthub serve $(ARGS)

cluster: install console nats-server ## Run a local cluster of three brokers and three NATS servers
	@$(OWN) exec node examples/cluster.ts

packages: install console-packages .tools/wheels/built ## Build the npm packages and the Python wheels, with and without the broker
	@npm pack --silent . ./packages/client
	@cp .tools/wheels/*.whl .
	@ls *.whl

##@ Test and measure
.PHONY: test test-extended e2e e2e-suites e2e-sim check sim chaos operator-test operator-test-oldest operator-test-newest obs-test bench bench-baseline

test: prerequisites ## Run the checks and the tests that need only Node, Python and Go, or some tests: make test TESTS=test/unit/core
	@$(INSTALL_ALL) install $(if $(ONLY_UNIT_TESTS),$(if $(HAS_CONSOLE_TESTS),console-packages),test-tools) $(if $(TESTS),,check-tools)
	@$(OWN) $(RUN_TESTS) test $(TESTS)

test-extended: prerequisites ## Run the rest of CI, with Chrome, nginx, S3, PostgreSQL, an API server, the frameworks and old releases: TESTS=test/chart
	@$(INSTALL_ALL) extended-test-tools
	@$(OWN) $(RUN_TESTS) test-extended $(TESTS)

e2e: prerequisites ## Run the long suites that CI leaves out, or some of them: make e2e TESTS=test/e2e/install
	@$(MAKE) --keep-going --jobs=1 e2e-suites $(if $(TESTS),,e2e-types e2e-sim adapters-oldest adapters-newest operator-test-oldest operator-test-newest)
	@echo 'All long suites pass.'

e2e-suites: e2e-tools
	@$(OWN) FULL_FORMS=1 exec $(JEST) --config test/e2e/jest.config.js $(TESTS)

# The seeds that follow those of `make test`.
e2e-sim:
	@$(MAKE) sim SEEDS=long

check: install check-tools ## Check types, style, formatting, imports, unused code and generated files
	@$(GO_GC) $(MAKE) --keep-going --jobs=2 $(if $(filter output-sync,$(.FEATURES)),--output-sync=target) $(CHECKS)
	@echo 'All checks pass.'

sim: install ## Simulate brokers and clusters with faults: make sim SEEDS=100000 SIM=clusters
	@$(OWN) exec $(JEST) --verbose --maxConcurrency="$$(node -p 'os.availableParallelism()')" test/sim/seeds

chaos: install nats-server releases ## Kill real brokers and NATS servers under load and count what is lost: make chaos DURATION=1h SEED=3
	@$(OWN) MOMENTS=$${MOMENTS:-100} CLUSTER_MOMENTS=$${CLUSTER_MOMENTS:-15} \
	  exec $(JEST) --testPathIgnorePatterns=/node_modules/ --runInBand -- test/chaos

adapters-oldest: $(OLDEST_ADAPTERS) ## Test the Python adapters on the oldest supported releases of their frameworks
adapters-newest: $(NEWEST_ADAPTERS) ## Test the Python adapters on the newest releases of their frameworks

operator-test: install kube-apiserver ## Test the operator on a real API server, with faults
	@$(OWN) FULL_FORMS=1 exec $(JEST) --testPathIgnorePatterns=/node_modules/ -- test/operator

operator-test-oldest: ## Test the operator on the oldest supported API server
operator-test-newest: ## Test the operator on the newest API server, which takes minutes to compile
operator-test-oldest operator-test-newest: operator-test-%: install .tools/bin/kube-apiserver-%
	@KUBE_APISERVER="$(CURDIR)/.tools/bin/kube-apiserver-$*" $(MAKE) operator-test

obs-test: install nats-server prometheus ## Test alerts and dashboards with a real Prometheus, on a cluster with faults
	@$(OWN) exec $(JEST) --testPathIgnorePatterns=/node_modules/ --runInBand -- test/obs

bench: install nats-server adapters ## Run the benchmarks, or some of them, and write docs/benchmarks: make bench ONLY=latency ARGS=--quick
	@tools/compare/install.sh
	@$(OWN) exec node test/bench/main.ts $${ONLY:+--only "$$ONLY"} $(ARGS)

bench-baseline: install releases nats-server .tools/compare/python/installed ## Compare this checkout with the latest release, or another: make bench-baseline BASELINE=HEAD~9 ONLY=steps
	@$(OWN) exec node test/bench/baseline/main.ts $${BASELINE:+--baseline "$$BASELINE"} $${ONLY:+--only "$$ONLY"} $(ARGS)

##@ Security and long-running tests
.PHONY: fuzz soak nightly sbom audit

fuzz: install ## Fuzz a broker: make fuzz DURATION=10m; repeat a case with SEED=7 CASES=1
	@$(OWN) exec node test/fuzz/main.ts $${DURATION:+--duration "$$DURATION"} $${SEED:+--seed "$$SEED"} $${CASES:+--cases "$$CASES"}

soak: install nats-server ## Run agents on a cluster for an hour, with a fault each minute: make soak DURATION=10m ONLY=frozen
	@$(OWN) exec node test/soak/main.ts $${DURATION:+--duration "$$DURATION"} $${ONLY:+--only "$$ONLY"}

nightly: install console-packages ## Run the long tests: ten minutes of fuzzing, new seeds of the simulations and the property tests, chaos
	@$(MAKE) fuzz DURATION=10m
	@first=$$(date +%s); $(MAKE) sim SEEDS=$$first-$$((first + 999))
	@$(OWN) PROPERTY_SEED=$$(date +%s) $(JEST) test/unit test/operator/plan
	@$(MAKE) chaos

sbom: install ## Write a CycloneDX SBOM of the shipped packages to agenthub.cdx.json
	@npm sbom --sbom-format cyclonedx --omit=dev --package-lock-only > agenthub.cdx.json
	@echo 'Wrote agenthub.cdx.json.'

audit: install ## Check the shipped packages for known vulnerabilities
	@if output="$$(npm audit --omit=dev 2>&1 && npm audit --prefix console 2>&1)"; then echo "$$output"; \
	elif grep -qE 'audit endpoint|ENOAUDIT|ENOTFOUND|ECONNREFUSED|ETIMEDOUT' <<<"$$output"; then \
	  echo "The registry $$(npm config get registry) does not support audits, or can't be reached." >&2; exit 2; \
	else echo "$$output"; exit 1; fi

##@ Local Kubernetes cluster (needs root)
.PHONY: kube-test kube-figures kube-up kube-shell kube-down kube-images

# The name of the cluster. Several can run at the same time.
KUBE ?= default
KUBE_SH := test/support/kube/kube.sh

kube-test: install kube-images releases .tools/bin/traefik .tools/bin/weed .tools/keda/built .tools/python/installed ## Run the tests that need Kubernetes, or some: make kube-test TESTS=test/kube/smoke
	@$(OWN) exec $(JEST) --config test/kube/jest.config.js $(TESTS)

kube-figures: install kube-images kube-apiserver .tools/keda/built .tools/python/installed ## Measure the times and costs on Kubernetes, or some: make kube-figures ONLY=operator
	@$(OWN) exec node test/kube/figures/main.ts

kube-up: kube-images ## Start a cluster with the current code: make kube-up NODES=3 KUBE=second
	@$(KUBE_SH) up $(KUBE) $(NODES)

kube-shell: ## Open a shell in the cluster, with kubectl and helm
	@exec $(KUBE_SH) exec $(KUBE) bash

kube-down: ## Stop the cluster and delete its files
	@$(KUBE_SH) down $(KUBE)

kube-tools: ## Install the programs of Kubernetes

kube-images: install console kube-tools nats-server ## Build the images agenthub:dev and nats
	@$(OWN) exec flock test/support/kube/images.ts node test/support/kube/images.ts

##@ Develop
.PHONY: install test-tools console generate format clean

install: prerequisites node_modules/.installed ## Install the packages in package-lock.json, with the project's own Node

test-tools: install nats-server .tools/python/installed console ## Install what make test needs, to run jest, pytest or go test directly

console: prerequisites console/dist/index.html ## Build the web console, if its sources have changed

generate: install lint-tools ## Regenerate code from proto/, and docs and the console's API types from the code
	@$(call write-generated,.)

format: install lint-tools console-packages chat-page-packages .tools/python/linters ## Format the code and apply automatic lint fixes
	@$(OWN) $(LINT)/oxfmt
	@$(OWN) $(OXLINT) --fix
	@$(RUFF) check --quiet --fix $(PYTHON_CODE)
	@$(RUFF) format --quiet $(PYTHON_CODE)
	@gofmt -w $(GO_CODE)

clean: ## Remove installed and built files, but keep broker data
	@rm -rf node_modules console/node_modules console/dist $(CHAT_PAGE)/node_modules $(CHAT_PAGE)/dist tools/lint/node_modules tools/compare/node_modules .tools dist packages/client/dist coverage packages/python/agenthub/v1

.PHONY: help
help:
	@echo 'AgentHub: a message broker for AI agents. It needs git, make, Node 20 or newer, and npm; make test also needs Python and Go.'
	@awk 'BEGIN { FS = ":.*## " } \
	  /^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z0-9-]+:.*## / { printf "  make %-20s %s\n", $$1, $$2 }' Makefile
