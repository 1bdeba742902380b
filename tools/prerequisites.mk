# What each target needs from the machine, besides Node. tools/require.sh defines the names.

NEEDS.ask := python
NEEDS.chat := python
NEEDS.packages := python
NEEDS.cluster := nats
NEEDS.docs := git python
NEEDS.docs-preview := $(NEEDS.docs)
NEEDS.generate := go
NEEDS.nats-server := go
NEEDS.prometheus := go
NEEDS.obs-test := go
NEEDS.soak := go
NEEDS.check := python go
NEEDS.format := python go
NEEDS.test-tools := python go
NEEDS.test := $(if $(ONLY_UNIT_TESTS),,git nats)
NEEDS.releases := git history
NEEDS.chaos := $(NEEDS.releases) go
NEEDS.chaos-disks := nats root disk-faults
NEEDS.bench := git python go
NEEDS.bench-baseline := $(NEEDS.releases) python go
NEEDS.runtimes := micromamba
NEEDS.postgresql := micromamba
NEEDS.kube-apiserver := micromamba
NEEDS.operator-test := micromamba
NEEDS.operator-test-oldest := micromamba
NEEDS.operator-test-newest := micromamba go
NEEDS.test-broker := git python go micromamba nginx
NEEDS.test-sdks := git python go micromamba nginx
NEEDS.test-frameworks := python go
NEEDS.test-console := python go chrome curl nginx
NEEDS.test-operator := go micromamba
NEEDS.test-releases := $(NEEDS.releases) python go micromamba
NEEDS.test-docs := $(NEEDS.docs) chrome
NEEDS.test-all := $(foreach area,$(AREAS),$(NEEDS.$(area)))
NEEDS.nightly := $(NEEDS.test-sdks) $(NEEDS.test-releases)
NEEDS.e2e := $(NEEDS.test-all) cc jq
NEEDS.e2e-types := python
NEEDS.adapter := python
NEEDS.adapters-oldest := python
NEEDS.adapters-newest := python
NEEDS.kube-tools := go micromamba
NEEDS.kube-images := $(NEEDS.kube-tools) root kubernetes-node
NEEDS.kube-up := $(NEEDS.kube-images)
NEEDS.kube-figures := $(NEEDS.kube-images) python
NEEDS.kube-test := $(NEEDS.kube-images) $(NEEDS.releases) python buildah disk-faults

# With `make -j`, installations would start before the check has ended. Sub-makes still run their jobs in parallel.
ifeq ($(MAKELEVEL),0)
.NOTPARALLEL:
endif

# One call for all goals, so that one message names everything that is missing.
.PHONY: prerequisites
prerequisites:
	@tools/require.sh node $(sort $(foreach goal,$(MAKECMDGOALS),$(NEEDS.$(goal:adapter-%=adapter))))
