# The parts of `make check`. Linters cover all code; type checkers leave out the tests.

CODE := src operator console/src console/vite.config.ts test examples tools
LINT := tools/lint/node_modules/.bin
# oxlint finds its type-aware part on the PATH.
OXLINT := PATH="$(CURDIR)/$(LINT):$$PATH" oxlint --ignore-pattern tools/site $(CODE) jest.config.js oxlint.config.ts
CACHE := node_modules/.cache
FRESH := $(CACHE)/generated
PYTHON_CODE := packages/python packages/server examples test tools/site/python_api.py
PYTHON_RULES := packages/python/pyproject.toml
GO_MODULES := packages/go test/bench/load/go test/bench/many-agents/go test/bench/round-trips/go
# Programs without a module of their own, which the tests build in the module of the SDK.
GO_PROGRAMS := test/support/silence/client.go \
	test/conformance/sdk/go/main.go test/conformance/shutdown/go/main.go test/support/unread/go/main.go test/release/go/main.go \
  test/release/journals/go/main.go test/conformance/replay/go/main.go test/conformance/values/go/main.go test/bench/interfaces/go/main.go
GO_CODE := $(GO_MODULES) $(GO_PROGRAMS) tools/kube
RUFF := RUFF_CACHE_DIR=$(CACHE)/ruff .tools/python/bin/ruff --config $(PYTHON_RULES)

# The slowest check is first, so that the others run beside it.
CHECKS := go lint types formatted imports unused protos generated python workflows
.PHONY: $(CHECKS) site-checks e2e-types

# Parallel checkers repeat each other's work, and other checks already use the cores.
types: install console-packages chat-page-packages
	@echo '· types: tsc'
	@$(OWN) for project in . packages/client console $(CHAT_PAGE); do \
	  tsc -p $$project --noEmit --checkers 1 --incremental --tsBuildInfoFile $(CACHE)/tsc/$$project/build.json; \
	done

lint: install lint-tools console-packages chat-page-packages
	@echo '· lint: oxlint'
	@$(OWN) $(OXLINT)

formatted: install lint-tools
	@echo '· formatted: oxfmt (make format fixes it)'
	@$(OWN) $(LINT)/oxfmt --list-different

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
	@cd $(FRESH) && find . -type f -not -path './src/wire/gen/*' | xargs -I{} diff {} "$(CURDIR)/{}"

python: .tools/python/linters
	@echo '· python: ruff, mypy (make format fixes some of it)'
	@$(RUFF) check --quiet $(PYTHON_CODE)
	@$(RUFF) format --quiet --check $(PYTHON_CODE)
	@.tools/python/bin/mypy --no-error-summary --cache-dir $(CACHE)/mypy --config-file $(PYTHON_RULES) \
	  --exclude 'agenthub/frameworks/[a-z]' packages/python/agenthub packages/python/pytest_agenthub packages/python/tests/static_types.py \
	  packages/server/agenthub_server examples/chat/backend.py examples/python examples/kubernetes \
	  examples/web/contract.py examples/web/server.py examples/web/worker.py

go:
	@echo '· go: gofmt, go vet (make format fixes some of it)'
	@unformatted="$$(gofmt -l $(GO_CODE))"; if [ -n "$$unformatted" ]; then echo "$$unformatted"; exit 1; fi
	@for module in $(GO_MODULES); do go -C $$module vet ./...; done
	@for program in $(GO_PROGRAMS); do go -C packages/go vet "$(CURDIR)/$$program"; done

# Without shellcheck and pyflakes, so that the result does not depend on what the machine has installed.
workflows: .tools/bin/actionlint
	@echo '· workflows: actionlint'
	@$< -shellcheck= -pyflakes= .github/workflows/*.yml

# Every tools/generate-*.ts writes its files below the folder given as its argument.
# Go's two plugins are built first, because buf starts both at once, and each would compile the packages that they share.
define write-generated
$(OWN) buf generate --output $(1); \
go -C tools/protobuf build tool; \
buf generate --template packages/go/buf.gen.yaml --output $(1); \
for generator in $(wildcard tools/generate-*.ts); do node $$generator $(1); done
endef

# Part of `make test-docs`, so that `make check` does not need the site generator.
site-checks: install site-tools lint-tools
	@$(OWN) tsc -p tools/site
	@$(OWN) PATH="$(CURDIR)/$(LINT):$$PATH" oxlint tools/site

# `make check` leaves these sources out, because their frameworks take minutes to install and to analyze.
e2e-types: prerequisites $(addprefix types-,$(FRAMEWORKS) $(ADAPTERS))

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
