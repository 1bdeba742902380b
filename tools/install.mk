# How the Makefile installs packages and builds tools. Everything goes into node_modules folders and .tools.

NPM_INSTALL := npm install --no-save --no-audit --no-fund --loglevel=error
# Go's compiler, tsc and oxlint's type checker are Go programs. They are faster with fewer garbage collections.
GO_GC := GOGC=400 GOMEMLIMIT=3GiB
# Most installations wait for a registry, so they run in parallel.
INSTALL_ALL = $(GO_GC) $(MAKE) --silent --jobs=4

# The frameworks of the A2A examples. Each has its own Python environment.
FRAMEWORKS := adk strands
# The frameworks for which the Python SDK has an adapter. Each has its own Python environment too.
ADAPTERS := pydantic-ai openai-agents langchain
PYTHON_TOOLS := $(patsubst %,.tools/%/installed,a2a-0.3 a2a-1 mcp-client phoenix schemathesis)

# `npm ci` needs the binaries of all platforms in the registry, and not every mirror has them. Without
# `--no-save` an older npm would rewrite the lock file.
node_modules/.installed: package.json operator/package.json package-lock.json
	@echo 'Installing: one to two minutes the first time.'
	@$(NPM_INSTALL)
	@want="v$$(node -p 'require("./package.json").devDependencies.node')"; \
	have="$$("$(BIN)/node" -v 2>/dev/null || echo missing)"; \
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

.tools/python/installed: packages/python/requirements-databases.txt $(PYTHON_SDK)
	@echo 'Installing packages for Python: a minute the first time.'
	@examples/python/install.sh $(@D) $<
	@touch $@

.tools/python/embedder: examples/python/embedder-requirements.txt
.tools/python/linters: tools/lint/requirements.txt
.tools/python/embedder .tools/python/linters: .tools/python/installed
	@.tools/python/bin/pip install --quiet --disable-pip-version-check -r $(filter %.txt,$^)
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

.PHONY: lint-tools
lint-tools: tools/lint/node_modules/.installed

tools/lint/node_modules/.installed: tools/lint/package.json tools/lint/package-lock.json
	@echo 'Installing the linters.'
	@$(NPM_INSTALL) --prefix tools/lint
	@touch $@

.PHONY: site-tools
site-tools: tools/site/node_modules/.installed .tools/site-python/installed

tools/site/node_modules/.installed: tools/site/package.json tools/site/package-lock.json
	@echo 'Installing the site generator.'
	@$(NPM_INSTALL) --prefix tools/site
	@touch $@

.tools/site-python/installed: tools/site/requirements.txt
	$(install-requirements)

# tools/compare/install.sh writes the same marker.
tools/compare/node_modules/.installed: tools/compare/package.json
	@echo 'Installing the clients of other brokers.'
	@$(NPM_INSTALL) --prefix tools/compare
	@cp $< $@

.PHONY: releases release-tools
RELEASES := $(addprefix .tools/releases/,$(shell awk '/^[0-9]/ { print $$1 }' tools/releases/releases.txt))
# The releases whose Python SDK begins journals in CI: the two that tests name, and the last one.
JOURNAL_RELEASES := $(sort .tools/releases/0.3.0 .tools/releases/0.8.0 $(lastword $(RELEASES)))
releases: prerequisites $(RELEASES:=/.installed)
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
	@go -C $(<D) build -o "$(CURDIR)/$@" tool
	@touch $@

.PHONY: nats-server any-nats-server
nats-server: prerequisites .tools/nats-server.built

# `make test` and `make cluster` accept a supported nats-server on the PATH, so that they need no Go.
any-nats-server: prerequisites
	@if [ ! -e .tools/nats-server.built ] && found="$$(tools/find-nats.sh)"; \
	then mkdir -p .tools/bin; [ "$$found" -ef .tools/bin/nats-server ] || ln -sf "$$found" .tools/bin/nats-server; \
	else $(MAKE) --silent .tools/nats-server.built; fi

# Built from source at the version in go.mod, so that it is the same on every machine.
# The output is removed first, because it may be a link to the user's own nats-server.
.tools/nats-server.built: tools/nats/go.mod tools/nats/go.sum
	@echo 'Building nats-server: one to two minutes the first time.'
	@rm -f .tools/bin/nats-server
	@cd $(<D) && CGO_ENABLED=0 go build -ldflags='-s -w' -o "$(CURDIR)/.tools/bin/nats-server" github.com/nats-io/nats-server/v2
	@touch $@

.PHONY: prometheus
prometheus: prerequisites .tools/bin/prometheus .tools/bin/promtool

# Built without the web UI and without service discovery.
.tools/bin/prometheus .tools/bin/promtool: .tools/bin/%: tools/prometheus/go.mod tools/prometheus/go.sum
	@echo 'Building $*: some minutes the first time.'
	@go -C $(<D) build -tags remove_all_sd -ldflags='-s -w' -o "$(CURDIR)/$@" github.com/prometheus/prometheus/cmd/$*
	@touch $@

# Parallel builds would both compile the packages that they share.
.tools/bin/promtool: | .tools/bin/prometheus

# What each target installs first.
TOOLS.check := install lint-tools console-packages chat-page-packages .tools/python/linters .tools/bin/actionlint
TOOLS.test-broker := test-tools .tools/bin/weed
TOOLS.test-sdks := test-tools postgresql
TOOLS.test-frameworks := test-tools adapters chat-page-packages .tools/web/installed
TOOLS.test-console := test-tools
TOOLS.test-operator := install nats-server console kube-apiserver
TOOLS.test-releases := $(TOOLS.test-frameworks) releases .tools/bin/weed $(JOURNAL_RELEASES:=/.tools/python/installed)
TOOLS.test-docs := site-checks docs
TOOLS.nightly := $(TOOLS.test-sdks) $(TOOLS.test-releases)
TOOLS.e2e := $(foreach area,$(filter-out test-docs,$(AREAS)),$(TOOLS.$(area))) release-tools runtimes lint-tools chat-page prometheus \
  .tools/node-20/installed .tools/bin/traefik .tools/wheels/built .tools/chat/installed .tools/compare/python/installed \
  $(PYTHON_TOOLS) $(FRAMEWORKS:%=.tools/%/installed) .tools/python/embedder .tools/ollama/installed .tools/model/downloaded

# What only the targets after test-console need. .ci/run installs these during that target, which must use none of them.
.PHONY: late-tools
late-tools:
	@$(INSTALL_ALL) kube-apiserver releases $(JOURNAL_RELEASES:=/.tools/python/installed) site-tools
