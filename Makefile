# The development tasks of this repository. `make` without a target lists them.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# The project installs its own Node. npm itself runs on the system's Node.
BIN := $(CURDIR)/node_modules/.bin
OWN := export PATH="$(BIN):$$PATH";
NPM_INSTALL := npm install --no-save --no-audit --no-fund --loglevel=error

CODE := src operator console/src console/vite.config.ts test examples tools
LINTED := $(CODE) jest.config.js
LINT := tools/lint/node_modules/.bin
CACHE := node_modules/.cache
FRESH := $(CACHE)/generated
# The frameworks of the A2A examples. Each has its own Python environment.
FRAMEWORKS := adk strands
# The frameworks for which the Python SDK has an adapter. Each has its own Python environment too.
ADAPTERS := pydantic-ai openai-agents langchain
PYTHON_CODE := packages/python packages/server examples test
PYTHON_TOOLS := $(patsubst %,.tools/%/installed,a2a-0.3 a2a-1 mcp-client schemathesis)
PYTHON_RULES := packages/python/pyproject.toml
GO_MODULES := packages/go test/bench/load/go test/bench/round-trips/go
# Programs without a module of their own, which the tests build in the module of the SDK.
GO_PROGRAMS := test/support/silence/client.go \
	test/conformance/sdk/go/main.go test/conformance/shutdown/go/main.go test/release/go/main.go \
  test/release/journals/go/main.go test/conformance/replay/go/main.go
GO_CODE := $(GO_MODULES) $(GO_PROGRAMS) tools/kube
RUFF := RUFF_CACHE_DIR=$(CACHE)/ruff .tools/python/bin/ruff --config $(PYTHON_RULES)
JEST := node --experimental-vm-modules --disable-warning=ExperimentalWarning node_modules/jest/bin/jest.js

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
.PHONY: test e2e e2e-suites e2e-sim e2e-types check sim chaos operator-test operator-test-oldest obs-test bench bench-baseline

# Building the API server takes minutes, so it is built only if the selected tests need it.
KUBE_FOR_TESTS := $(if $(TESTS),$(if $(findstring operator,$(TESTS))$(findstring chart,$(TESTS)),kube-apiserver),kube-apiserver)
# The S3 server needs micromamba, so the same applies.
S3_FOR_TESTS := $(if $(TESTS),$(if $(strip $(foreach part,$(TESTS),$(findstring $(part),test/integration/admin/backup-bucket.test.ts))),.tools/bin/weed),.tools/bin/weed)

# Most installations wait for a registry, so they run together. apt-get takes a lock, and npm's scripts need a complete Node.
test: install nginx chromium ## Run the checks and all tests, or some of them: make test TESTS=test/unit
	@$(MAKE) --silent --jobs=4 .tools/python/linters nats-server $(S3_FOR_TESTS) $(KUBE_FOR_TESTS) console chat-page-packages \
	  lint-tools releases .tools/node-20/installed .tools/web/installed .tools/releases/0.3.0/.tools/python/installed adapters
	@$(OWN) exec node $(wordlist 2,3,$(JEST)) tools/test.ts $(TESTS)

e2e: ## Run the long suites that make test leaves out, or some of them: make e2e TESTS=test/e2e/install
	@$(MAKE) --keep-going --jobs=1 e2e-suites $(if $(TESTS),,e2e-types e2e-sim operator-test-oldest)
	@echo 'All long suites pass.'

e2e-suites: install console chat-page nats-server nginx chromium .tools/bin/nats-server-2.10 .tools/bin/traefik .tools/bin/weed prometheus releases release-tools \
  .tools/node-20/installed .tools/web/installed .tools/wheels/built .tools/chat/installed .tools/compare/python/installed $(PYTHON_TOOLS) $(FRAMEWORKS:%=.tools/%/installed) \
  $(ADAPTERS:%=.tools/%/installed) $(KUBE_FOR_TESTS)
	@$(OWN) FULL_FORMS=1 exec $(JEST) --config test/e2e/jest.config.js $(TESTS)

# `make check` leaves these sources out, because their frameworks take minutes to install and to analyze.
e2e-types: $(addprefix types-,$(FRAMEWORKS) $(ADAPTERS))

SOURCES_adk := examples/adk
SOURCES_strands := examples/strands
SOURCES_pydantic-ai := packages/python/agenthub/frameworks/pydantic_ai* examples/support/with_pydantic_ai.py \
  examples/chat/agent.py
SOURCES_openai-agents := packages/python/agenthub/frameworks/openai_agents* examples/support/with_openai_agents.py
SOURCES_langchain := packages/python/agenthub/frameworks/lang* packages/python/agenthub/frameworks/deepagents \
  examples/support/with_lang*.py

types-%: .tools/python/linters .tools/%/installed
	@grep ^types- tools/lint/requirements.txt | xargs .tools/$*/bin/pip install --quiet --disable-pip-version-check
	@.tools/python/bin/mypy --no-error-summary --cache-dir $(CACHE)/mypy-$* --config-file $(PYTHON_RULES) \
	  --python-executable .tools/$*/bin/python $(SOURCES_$*)

# The seeds that follow those of `make test`.
e2e-sim:
	@$(MAKE) sim SEEDS=long

check: install lint-tools console-packages chat-page-packages ## Check types, style, formatting, imports, unused code and generated files
	@$(MAKE) --keep-going --jobs=2 --output-sync=target types lint formatted imports unused protos generated python go workflows
	@echo 'All checks pass.'

sim: install ## Simulate brokers and clusters with faults: make sim SEEDS=100000 SIM=clusters
	@$(OWN) exec $(JEST) --verbose --maxConcurrency="$$(node -p 'os.availableParallelism()')" test/sim/seeds

chaos: install nats-server ## Kill real brokers and NATS servers under load and count what is lost: make chaos DURATION=1h SEED=3
	@$(OWN) MOMENTS=$${MOMENTS:-100} CLUSTER_MOMENTS=$${CLUSTER_MOMENTS:-15} \
	  exec $(JEST) --testPathIgnorePatterns=/node_modules/ --runInBand -- test/chaos

operator-test: install kube-apiserver ## Test the operator on a real API server, with faults
	@$(OWN) FULL_FORMS=1 exec $(JEST) --testPathIgnorePatterns=/node_modules/ -- test/operator

operator-test-oldest: install kube-apiserver .tools/bin/kube-apiserver-oldest ## Test the operator on the oldest supported API server
	@$(OWN) FULL_FORMS=1 KUBE_APISERVER=$(CURDIR)/.tools/bin/kube-apiserver-oldest \
	  exec $(JEST) --testPathIgnorePatterns=/node_modules/ -- test/operator

obs-test: install nats-server prometheus ## Test alerts and dashboards with a real Prometheus, on a cluster with faults
	@$(OWN) exec $(JEST) --testPathIgnorePatterns=/node_modules/ --runInBand -- test/obs

bench: install nats-server redis-server ## Run the benchmarks, or some of them, and write docs/benchmarks: make bench ONLY=latency ARGS=--quick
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

nightly: ## Run the long tests: ten minutes of fuzzing, new seeds of the simulations and the property tests, chaos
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
.PHONY: kube-test kube-figures kube-up kube-shell kube-down kube-images kube-tools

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

kube-images: install console kube-tools nats-server ## Build the images agenthub:dev and nats
	@$(OWN) exec flock test/support/kube/images.ts node test/support/kube/images.ts

kube-tools: .tools/kube/built ## Build Kubernetes: ten minutes the first time
	@tools/kube/packages.sh

.tools/kube/built: $(wildcard tools/kube/* tools/kube/*/*)
	@echo 'Building Kubernetes: ten minutes the first time.'
	@tools/kube/build.sh
	@mkdir -p $(@D) && touch $@

.tools/keda/built: $(wildcard tools/keda/*)
	@echo 'Building KEDA: ten minutes the first time.'
	@tools/keda/build.sh
	@touch $@

.tools/bin/traefik: tools/ingress/install.sh
	@echo 'Installing Traefik and the Gateway API.'
	@$<

.tools/bin/weed: tools/s3/install.sh
	@echo 'Installing SeaweedFS, an S3 server.'
	@$<

##@ Develop
.PHONY: install console generate format clean

install: node_modules/.installed ## Install the packages in package-lock.json, with the project's own Node

console: console/dist/index.html ## Build the web console, if its sources have changed

generate: install lint-tools ## Regenerate code from proto/, and docs and the console's API types from the code
	@$(call write-generated,.)

format: install lint-tools console-packages chat-page-packages .tools/python/linters ## Format the code and apply automatic lint fixes
	@$(OWN) prettier --log-level warn --write .
	@$(OWN) $(LINT)/eslint -c tools/lint/eslint.config.js --no-error-on-unmatched-pattern --fix $(LINTED)
	@$(RUFF) check --quiet --fix $(PYTHON_CODE)
	@$(RUFF) format --quiet $(PYTHON_CODE)
	@gofmt -w $(GO_CODE)

clean: ## Remove installed and built files, but keep broker data
	@rm -rf node_modules console/node_modules console/dist $(CHAT_PAGE)/node_modules $(CHAT_PAGE)/dist tools/lint/node_modules tools/compare/node_modules .tools dist packages/client/dist coverage packages/python/agenthub/v1

# The parts of `make check`. Linters cover all code; type checkers leave out the tests.
.PHONY: types lint formatted imports unused protos generated python go workflows

types: install console-packages chat-page-packages
	@echo '· types: tsc'
	@$(OWN) tsc -p .
	@$(OWN) tsc -p packages/client --noEmit
	@$(OWN) tsc -p console
	@$(OWN) tsc -p $(CHAT_PAGE)

lint: install lint-tools console-packages chat-page-packages
	@echo '· lint: eslint'
	@$(OWN) $(LINT)/eslint -c tools/lint/eslint.config.js --no-error-on-unmatched-pattern --max-warnings=0 \
	  --cache --cache-location $(CACHE)/eslint/ $(LINTED)

formatted: install
	@echo '· formatted: prettier (make format fixes it)'
	@$(OWN) prettier --log-level warn --check --cache .

imports: install lint-tools console-packages chat-page-packages
	@echo '· imports: dependency-cruiser'
	@$(OWN) $(LINT)/depcruise --config tools/lint/depcruise.config.cjs $(CODE)

unused: install console-packages chat-page-packages
	@echo '· unused: knip'
	@$(OWN) knip --no-progress --no-config-hints

protos: install
	@echo '· protos: buf lint'
	@$(OWN) buf lint

generated: install lint-tools
	@echo '· generated: up to date (make generate fixes it)'
	@rm -rf $(FRESH) && mkdir -p $(FRESH)
	@$(call write-generated,$(FRESH))
	@for code in src/wire/gen packages/go/agenthubv1; do diff -r $(FRESH)/$$code $$code; done
	@cd $(FRESH) && find . -type f -not -path './src/wire/gen/*' | xargs -I{} diff {} $(CURDIR)/{}

python: .tools/python/linters
	@echo '· python: ruff, mypy (make format fixes some of it)'
	@$(RUFF) check --quiet $(PYTHON_CODE)
	@$(RUFF) format --quiet --check $(PYTHON_CODE)
	@.tools/python/bin/mypy --no-error-summary --cache-dir $(CACHE)/mypy --config-file $(PYTHON_RULES) \
	  --exclude 'agenthub/frameworks/[a-z]' packages/python/agenthub packages/python/pytest_agenthub packages/python/tests/static_types.py \
	  packages/server/agenthub_server examples/chat/backend.py examples/python examples/kubernetes

go:
	@echo '· go: gofmt, go vet (make format fixes some of it)'
	@unformatted="$$(gofmt -l $(GO_CODE))"; if [ -n "$$unformatted" ]; then echo "$$unformatted"; exit 1; fi
	@for module in $(GO_MODULES); do go -C $$module vet ./...; done
	@for program in $(GO_PROGRAMS); do go -C packages/go vet $(CURDIR)/$$program; done

# Without shellcheck and pyflakes, so that the result does not depend on what the machine has installed.
workflows: .tools/bin/actionlint
	@echo '· workflows: actionlint'
	@$< -shellcheck= -pyflakes= .github/workflows/*.yml

# Every tools/generate-*.ts writes its files below the folder given as its argument.
define write-generated
$(OWN) buf generate --output $(1); \
buf generate --template packages/go/buf.gen.yaml --output $(1); \
for generator in $(wildcard tools/generate-*.ts); do node $$generator $(1); done
endef

# `npm ci` needs the binaries of all platforms in the registry, and not every mirror has them. Without
# `--no-save` an older npm would rewrite the lock file.
node_modules/.installed: package.json operator/package.json package-lock.json
	@echo 'Installing: one to two minutes the first time.'
	@$(NPM_INSTALL)
	@want="v$$(node -p 'require("./package.json").devDependencies.node')"; \
	have="$$($(BIN)/node -v 2>/dev/null || echo missing)"; \
	if [ "$$have" != "$$want" ]; then \
	  echo "This project runs on its own Node $$want, from the npm package 'node', but node_modules/.bin/node is $$have."; \
	  echo "Its install script did not run or could not download it. Check 'npm config get ignore-scripts',"; \
	  echo "then run: rm -rf node_modules && make install"; \
	  exit 1; \
	fi >&2
	@touch $@

.PHONY: console-packages
console-packages: console/node_modules/.installed

console/node_modules/.installed: console/package.json console/package-lock.json
	@echo 'Installing the packages of the console.'
	@$(NPM_INSTALL) --prefix console
	@touch $@

# The folders are listed because deleting a file changes only them.
CONSOLE_SOURCES := $(shell find console/src) console/index.html console/vite.config.ts console/tsconfig.json

console/dist/index.html: $(CONSOLE_SOURCES) console/node_modules/.installed | install
	@echo 'Building the console.'
	@$(OWN) console/node_modules/.bin/vite build console --logLevel warn

.PHONY: chat-page chat-page-packages
CHAT_PAGE := examples/chat/page
chat-page: $(CHAT_PAGE)/dist/index.html
chat-page-packages: $(CHAT_PAGE)/node_modules/.installed

$(CHAT_PAGE)/node_modules/.installed: $(CHAT_PAGE)/package.json $(CHAT_PAGE)/package-lock.json
	@echo 'Installing the packages of the chat page.'
	@$(NPM_INSTALL) --prefix $(CHAT_PAGE)
	@touch $@

CHAT_PAGE_SOURCES := $(shell find $(CHAT_PAGE)/src) $(CHAT_PAGE)/index.html $(CHAT_PAGE)/vite.config.ts

$(CHAT_PAGE)/dist/index.html: $(CHAT_PAGE_SOURCES) $(CHAT_PAGE)/node_modules/.installed | install
	@echo 'Building the chat page.'
	@$(OWN) $(CHAT_PAGE)/node_modules/.bin/vite build $(CHAT_PAGE) --logLevel warn

PYTHON_SDK := examples/python/install.sh $(wildcard packages/python/*.* proto/*/*.proto proto/*/*/*.proto)

WHEEL_SOURCES := package.json package-lock.json $(wildcard tsconfig*.json) $(CONSOLE_SOURCES) $(PYTHON_SDK) \
  $(shell find src packages/server packages/python/{,pytest_}agenthub \( -name __pycache__ -o -path '*/python/agenthub/v1' \) -prune -o -print)

.tools/wheels/built: $(WHEEL_SOURCES) | install console-packages
	@echo 'Building the Python wheels.'
	@rm -rf $(@D)
	@python3 -m venv .tools/pip
	@.tools/pip/bin/pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir $(@D) ./packages/python ./packages/server
	@touch $@

.tools/python/installed: examples/python/embedder-requirements.txt $(PYTHON_SDK)
	@echo 'Installing packages for Python: half a minute the first time.'
	@examples/python/install.sh $(@D) $<
	@touch $@

.tools/chat/installed: examples/chat/requirements.txt $(PYTHON_SDK)
	@echo 'Installing packages for the chat: a minute the first time.'
	@examples/python/install.sh $(@D) $<
	@touch $@

# tools/compare/install.sh makes the same environment.
.tools/compare/python/installed: tools/compare/requirements.txt $(PYTHON_SDK)
	@echo 'Installing the Python clients of other brokers.'
	@examples/python/install.sh $(@D) $<
	@touch $@

$(PYTHON_TOOLS): .tools/%/installed: tools/%/requirements.txt
	$(install-requirements)

$(FRAMEWORKS:%=.tools/%/installed): .tools/%/installed: examples/%/requirements.txt
	$(install-requirements)

# One after the other, because each installation generates the SDK's stubs in the same folder.
.PHONY: adapters
adapters: .tools/python/installed
	@for name in $(ADAPTERS); do $(MAKE) --silent .tools/$$name/installed; done

$(ADAPTERS:%=.tools/%/installed): .tools/%/installed: examples/support/requirements/%.txt $(PYTHON_SDK)
	@echo 'Installing $<.'
	@examples/python/install.sh $(@D) $<
	@touch $@

define install-requirements
@echo 'Installing $<.'
@python3 -m venv $(@D)
@$(@D)/bin/pip install --quiet --disable-pip-version-check -r $<
@touch $@
endef

.tools/python/linters: .tools/python/installed tools/lint/requirements.txt
	@.tools/python/bin/pip install --quiet --disable-pip-version-check -r tools/lint/requirements.txt
	@touch $@

.PHONY: lint-tools
lint-tools: tools/lint/node_modules/.installed

tools/lint/node_modules/.installed: tools/lint/package.json tools/lint/package-lock.json
	@echo 'Installing the linters.'
	@$(NPM_INSTALL) --prefix tools/lint
	@touch $@

# tools/compare/install.sh writes the same marker.
tools/compare/node_modules/.installed: tools/compare/package.json
	@echo 'Installing the clients of other brokers.'
	@$(NPM_INSTALL) --prefix tools/compare
	@cp $< $@

.PHONY: releases release-tools
RELEASES := $(addprefix .tools/releases/,$(shell awk '/^[0-9]/ { print $$1 }' tools/releases/releases.txt))
releases: $(RELEASES:=/.installed)
release-tools: $(RELEASES:=/.tools/python/installed) .tools/python/installed .tools/bin/apidiff

.tools/releases/%/.installed: tools/releases/extract.sh
	@echo 'Installing release $*.'
	@tools/releases/extract.sh $* $(@D)
	@touch $@

.tools/releases/%/.tools/python/installed: .tools/releases/%/.installed
	@echo 'Installing the Python SDK of release $*.'
	@python3 -m venv $(@D)
	@$(@D)/bin/pip install --quiet --disable-pip-version-check $(<D)/packages/python
	@touch $@

# Installed from a copy of their package.json, to keep a node_modules folder out of the checks of tools/.
.tools/node-20/installed .tools/web/installed: .tools/%/installed: tools/%/package.json
	@echo 'Installing $<.'
	@mkdir -p $(@D) && cp $< $(@D)
	@$(NPM_INSTALL) --prefix $(@D)
	@touch $@

.tools/bin/apidiff .tools/bin/actionlint: .tools/bin/%: tools/%/go.mod tools/%/go.sum
	@echo 'Building $*.'
	@go -C $(<D) build -o $(CURDIR)/$@ tool
	@touch $@

.PHONY: nats-server
nats-server: .tools/bin/nats-server

# Built from source at the version in go.mod, so that it is the same on every machine. 2.10 is built to test that brokers
# refuse to create replicated streams on it.
.tools/bin/nats-server: tools/nats/go.mod tools/nats/go.sum
	$(build-nats)

.tools/bin/nats-server-2.10: tools/nats-2.10/go.mod tools/nats-2.10/go.sum
	$(build-nats)

define build-nats
@command -v go >/dev/null || { echo 'The tests need a NATS server, and building it needs Go: https://go.dev/dl' >&2; exit 1; }
@echo 'Building $(@F): some minutes the first time.'
@cd $(<D) && CGO_ENABLED=0 go build -trimpath -ldflags='-s -w' -o $(CURDIR)/$@ github.com/nats-io/nats-server/v2
@touch $@
endef

.PHONY: nginx chromium redis-server
# Debian packages for tests and benchmarks. Debian installs nginx in /usr/sbin, which may not be on the PATH.
nginx chromium redis-server:
	@if PATH="$$PATH:/usr/sbin" command -v $@ >/dev/null; then exit 0; fi; \
	if [ "$$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then \
	  echo 'This target needs $@. Install the Debian package $@: sudo apt-get install $@' >&2; exit 1; \
	fi; \
	echo 'Installing $@.'; \
	apt-get update -qq; \
	DEBIAN_FRONTEND=noninteractive apt-get install -qq --yes --no-install-recommends $@ >/dev/null

.PHONY: prometheus
prometheus: .tools/bin/prometheus .tools/bin/promtool

# Built without the web UI and without service discovery.
.tools/bin/prometheus .tools/bin/promtool &: tools/prometheus/go.mod tools/prometheus/go.sum
	@command -v go >/dev/null || { echo 'These tests need Prometheus, and building it needs Go: https://go.dev/dl' >&2; exit 1; }
	@echo 'Building Prometheus: some minutes the first time.'
	@cd tools/prometheus && CGO_ENABLED=0 go build -tags remove_all_sd -trimpath -ldflags='-s -w' -o $(CURDIR)/.tools/bin/ \
	  github.com/prometheus/prometheus/cmd/prometheus github.com/prometheus/prometheus/cmd/promtool
	@touch .tools/bin/prometheus .tools/bin/promtool

.PHONY: kube-apiserver
kube-apiserver: .tools/bin/kube-apiserver .tools/bin/etcd .tools/bin/kubectl .tools/bin/helm

# The tests of the operator and the chart need neither root nor nodes. `make kube-tools` builds all of Kubernetes.
.tools/bin/kube-apiserver .tools/bin/etcd .tools/bin/kubectl .tools/bin/helm &: tools/kube/go.mod tools/kube/go.sum
	@echo 'Building kube-apiserver, etcd, kubectl and helm: six minutes the first time.'
	@tools/kube/build.sh kube-apiserver
	@touch .tools/bin/kube-apiserver .tools/bin/etcd .tools/bin/kubectl .tools/bin/helm

.tools/bin/kube-apiserver-oldest: $(wildcard tools/kube-oldest/*)
	@echo 'Building the oldest supported kube-apiserver: five minutes the first time.'
	@tools/kube-oldest/build.sh
	@touch $@

.PHONY: help
help:
	@echo 'AgentHub: a message broker for AI agents. It needs git, make, Node 20 or newer, and npm; its tests also need Go, Python 3.11, micromamba, nginx and Chromium.'
	@awk 'BEGIN { FS = ":.*## " } \
	  /^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z0-9-]+:.*## / { printf "  make %-20s %s\n", $$1, $$2 }' Makefile
