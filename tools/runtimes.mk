# The oldest and the newest Python that the SDK supports, for test/e2e/runtimes.test.ts. Go downloads its own toolchains.

RUNTIME_PYTHON_oldest := 3.11.0
RUNTIME_PYTHON_newest := 3.15.1
RUNTIME_PYTHONS := .tools/runtimes/oldest/installed .tools/runtimes/newest/installed

.PHONY: runtimes
runtimes: $(RUNTIME_PYTHONS)

$(RUNTIME_PYTHONS): .tools/runtimes/%/installed: tools/runtimes.mk
	@command -v micromamba >/dev/null || { echo 'Installing other versions of Python needs micromamba: https://mamba.readthedocs.io' >&2; exit 1; }
	@echo 'Installing Python $(RUNTIME_PYTHON_$*).'
	@rm -rf $(@D)
	@micromamba create --quiet --yes --prefix "$(CURDIR)/$(@D)/python" --override-channels --channel conda-forge 'python==$(RUNTIME_PYTHON_$*)'
	@touch $@
