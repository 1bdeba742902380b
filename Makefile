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

# The targets that run the rest of CI's tests. test/suites.ts has their files.
AREAS := test-broker test-sdks test-frameworks test-console test-operator test-releases test-docs
# Unit tests, simulations and the operator's plan need no nats-server.
ONLY_UNIT_TESTS := $(if $(TESTS),$(if $(filter-out test/unit% test/sim% test/operator/plan%,$(TESTS:./%=%)),,yes))

include tools/prerequisites.mk tools/install.mk tools/servers.mk tools/runtimes.mk tools/frameworks.mk tools/checks.mk

##@ Run
.PHONY: run demo ask chat serve cluster packages

run: install ## Run a demo in which agents summarize a folder of texts: make run INPUT=dir
	@$(OWN) exec node examples/run.ts $${INPUT:+"$$INPUT"}

demo: install console ## Run a broker with a busy crew of agents, and print the URL of the console
	@$(OWN) exec node examples/demo.ts

ask: install .tools/python/embedder ## Run a demo in which Python agents answer a question with a neural network: make ask QUESTION="…" INPUT=dir
	@$(OWN) exec node examples/ask.ts .tools/python/bin/python \
	  "$${QUESTION:-What happens to a task if its worker dies?}" $${INPUT:+"$$INPUT"}

chat: install console chat-page .tools/chat/installed ## Chat with a support agent, on a scripted model or on yours: make chat LLM_URL=… LLM_MODEL=…
	@$(OWN) exec node examples/chat.ts .tools/chat/bin/python

serve: install console ## Run a broker until Ctrl-C: make serve ARGS="--port 6000"
	@exec ./agenthub serve $(ARGS)

cluster: install console any-nats-server ## Run three brokers on NATS, with agents that send each other tasks across shards
	@$(OWN) exec node examples/cluster.ts

packages: install console-packages .tools/wheels/built ## Build the npm packages and the Python wheels, with and without the broker
	@npm pack --silent . ./packages/client
	@cp .tools/wheels/*.whl .
	@ls *.whl

##@ Test and measure
.PHONY: test $(AREAS) test-all e2e remaining check sim chaos chaos-disks operator-test operator-test-oldest operator-test-newest obs-test bench bench-baseline

test: prerequisites ## Run the tests of the core, or some of them: make test TESTS=test/unit/core
	@$(INSTALL_ALL) install $(if $(ONLY_UNIT_TESTS),,any-nats-server)
	@$(OWN) $(RUN_TESTS) $@ $(TESTS)
	@$(if $(TESTS),,printf '\nCI also runs these, and make test-all runs them all:\n'; $(MAKE) help | grep -E ' make (check|$(subst $() ,|,$(AREAS))) ')

test-broker: ## Test the broker's other features and protocols, with chaos, fuzzing and planted bugs
test-sdks: ## Test the TypeScript, Python and Go SDKs, the examples and the manual
test-frameworks: ## Test the adapters for agent frameworks
test-console: ## Test the web console in Chrome
test-operator: ## Test the chart and the operator on a Kubernetes API server
test-releases: ## Test compatibility with the last release, and with some older ones
test-docs: ## Build the manual's website, check its links, and test it in Chrome
$(AREAS): prerequisites
	@$(INSTALL_ALL) $(TOOLS.$@)
	@$(OWN) $(RUN_TESTS) $@ $(TESTS)

test-all: prerequisites ## Run all that CI runs: make test, make check and the seven areas above
	@$(MAKE) --keep-going --jobs=1 test check $(AREAS)

e2e: prerequisites ## Run the long suites that have not passed on this code, or some of them: make e2e TESTS=test/e2e/install
	@$(INSTALL_ALL) $(TOOLS.$@)
	@$(OWN) JOBS=$${JOBS:-3} exec node tools/run-units.ts $@ $(TESTS)

remaining: install ## List the units of make e2e and make kube-test that have not passed on this code
	@$(OWN) for target in e2e kube-test; do node tools/run-units.ts $$target --list | sed "s/^/make $$target TESTS=/"; done

check: prerequisites ## Check types, style, formatting, imports, unused code and generated files
	@$(INSTALL_ALL) $(TOOLS.$@)
	@$(GO_GC) $(MAKE) --keep-going --jobs=2 $(if $(filter output-sync,$(.FEATURES)),--output-sync=target) $(CHECKS)
	@echo 'All checks pass.'

sim: install ## Simulate brokers and clusters with faults: make sim SEEDS=100000 SIM=clusters
	@$(OWN) FULL_FORMS=1 exec $(JEST) --verbose --maxConcurrency="$$(node -p 'os.availableParallelism()')" test/sim/seeds

chaos: install nats-server releases ## Kill real brokers and NATS servers under load and count what is lost: make chaos DURATION=1h SEED=3
	@$(OWN) MOMENTS=$${MOMENTS:-100} CLUSTER_MOMENTS=$${CLUSTER_MOMENTS:-15} STREAMS=$${STREAMS:-100} \
	  exec $(JEST) --testPathIgnorePatterns=test/chaos/disks/ --runInBand -- test/chaos

chaos-disks: install nats-server ## Cut the power of NATS servers and slow down their disks, as root
	@$(OWN) exec $(JEST) --testPathIgnorePatterns=/node_modules/ --runInBand -- test/chaos/disks

adapters-oldest: $(OLDEST_ADAPTERS) ## Test the Python adapters on the oldest supported releases of their frameworks
adapters-newest: $(NEWEST_ADAPTERS) adapter-ai-sdk-newest ## Test the adapters on the newest releases of their frameworks

operator-test: install kube-apiserver ## Test the operator on a real API server, with faults
	@$(OWN) FULL_FORMS=1 exec $(JEST) --testPathIgnorePatterns=test/operator/plan/ -- test/operator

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
.PHONY: fuzz soak partitions nightly sbom audit

fuzz: install ## Fuzz a broker: make fuzz DURATION=10m; repeat a case with SEED=7 CASES=1
	@$(OWN) exec node test/fuzz/main.ts $${DURATION:+--duration "$$DURATION"} $${SEED:+--seed "$$SEED"} $${CASES:+--cases "$$CASES"}

soak: install nats-server ## Run agents on a cluster for an hour, with a fault each minute: make soak DURATION=10m ONLY=frozen
	@$(OWN) exec node test/soak/main.ts $${DURATION:+--duration "$$DURATION"} $${ONLY:+--only "$$ONLY"}

partitions: install nats-server $(if $(CANDIDATE),releases) ## Cut, delay and flap the links of a real cluster at random: make partitions SEED=3 DURATION=10m, or ONLY=zone
	@$(OWN) exec node test/support/partitions/main.ts $${DURATION:+--duration "$$DURATION"} $${SEED:+--seed "$$SEED"} $${ONLY:+--only "$$ONLY"}

nightly: prerequisites ## Search for faults with new seeds: simulations, property tests, fuzzing, chaos, partitions and agents
	@$(INSTALL_ALL) $(TOOLS.$@)
	@$(OWN) exec node tools/run-units.ts $@ $(TESTS)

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

kube-test: install kube-images releases .tools/bin/traefik .tools/bin/weed .tools/keda/built .tools/python/installed ## Run the tests on Kubernetes that have not passed on this code, or some: make kube-test TESTS=test/kube/smoke
	@$(OWN) exec node tools/run-units.ts $@ $(TESTS)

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
.PHONY: install test-tools console docs docs-preview generate format clean

install: prerequisites node_modules/.installed ## Install the packages in package-lock.json, with the project's own Node

test-tools: install nats-server .tools/python/installed console ## Install what most tests need, to run jest, pytest or go test directly

console: prerequisites console/dist/index.html ## Build the web console, if its sources have changed

docs: install site-tools ## Build the manual as a website in .tools/site/html, with search and API references
	@$(OWN) exec node tools/site/build.ts

docs-preview: docs ## Build that website, and serve it until Ctrl-C: make docs-preview ARGS="--port 4000"
	@$(OWN) exec tools/site/node_modules/.bin/vitepress preview tools/site $(ARGS)

generate: install lint-tools ## Regenerate code from proto/, and docs and the console's API types from the code
	@$(call write-generated,.)

format: install lint-tools console-packages chat-page-packages .tools/python/linters ## Format the code and apply automatic lint fixes
	@$(OWN) $(LINT)/oxfmt
	@$(OWN) $(OXLINT) --fix
	@$(RUFF) check --quiet --fix $(PYTHON_CODE)
	@$(RUFF) format --quiet $(PYTHON_CODE)
	@gofmt -w $(GO_CODE)

clean: ## Remove installed and built files, but keep broker data
	@rm -rf node_modules console/node_modules console/dist $(CHAT_PAGE)/node_modules $(CHAT_PAGE)/dist tools/lint/node_modules tools/site/node_modules tools/compare/node_modules .tools dist packages/client/dist coverage packages/python/agenthub/v1

.PHONY: help
help:
	@echo 'AgentHub: a message broker for AI agents. It needs git, make, Node 20 or newer, and npm; make test also needs nats-server or Go.'
	@awk 'BEGIN { FS = ":.*## " } \
	  /^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z0-9-]+:.*## / { printf "  make %-20s %s\n", $$1, $$2 }' Makefile
