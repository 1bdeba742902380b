# The oldest and the newest Python that the SDK supports, for test/e2e/runtimes.test.ts. Go downloads its own toolchains.

RUNTIME_PYTHON_oldest := 3.11.0
RUNTIME_PYTHON_newest := 3.15.1
RUNTIME_PYTHONS := .tools/runtimes/oldest/installed .tools/runtimes/newest/installed

.PHONY: runtimes
runtimes: prerequisites $(RUNTIME_PYTHONS)

$(RUNTIME_PYTHONS): .tools/runtimes/%/installed: tools/runtimes.mk
	@echo 'Installing Python $(RUNTIME_PYTHON_$*).'
	@rm -rf $(@D)
	@micromamba create --quiet --yes --prefix "$(CURDIR)/$(@D)/python" --override-channels --channel conda-forge 'python==$(RUNTIME_PYTHON_$*)'
	@touch $@
