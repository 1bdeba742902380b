# Tests each Python adapter on both ends of its range in pyproject.toml. One alone: make adapter-langchain-oldest

OLDEST_ADAPTERS := $(ADAPTERS:%=adapter-%-oldest)
NEWEST_ADAPTERS := $(ADAPTERS:%=adapter-%-newest)
.PHONY: adapters-oldest adapters-newest $(OLDEST_ADAPTERS) $(NEWEST_ADAPTERS) adapter-ai-sdk-newest

ADAPTER_TESTS = FULL_FORMS=1 OPENAI_AGENTS_DISABLE_TRACING=1 OTEL_SDK_DISABLED=true \
  .tools/$@/bin/python -m pytest --quiet -o faulthandler_timeout=180 -o faulthandler_exit_on_timeout=true \
  packages/python/tests/frameworks/$(subst -,_,$*)

$(OLDEST_ADAPTERS): adapter-%-oldest: tools/frameworks/%-oldest.txt install
	@echo 'Testing the oldest $*.'
	@examples/python/install.sh .tools/$@ $<
	@$(ADAPTER_TESTS) -m 'not recent'

# The SDK's extra replaces the pinned versions. The extra `deepagents` includes LangChain.
$(NEWEST_ADAPTERS): adapter-%-newest: examples/support/requirements/%.txt install
	@echo 'Testing the newest $*.'
	@rm -rf .tools/$@ && mkdir -p .tools/$@
	@{ sed 's/==[^;]*//' $<; echo '-e ./packages/python[$(subst langchain,deepagents,$*)]'; } > .tools/$@/requirements.txt
	@examples/python/install.sh .tools/$@ .tools/$@/requirements.txt
	@$(ADAPTER_TESTS)

adapter-ai-sdk-newest: install
	@echo 'Testing the newest AI SDK.'
	@$(OWN) AI_VERSION=7 FULL_FORMS=1 exec $(JEST) --config test/e2e/jest.config.js ai-sdk-versions -t 'suites pass'
