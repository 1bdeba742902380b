# Installs the servers that tests run into .tools. The Makefile includes this file, which must work with GNU make 3.81.

# Released binaries from conda-forge. The newest Kubernetes is compiled, at the version in tools/kube/go.mod.
KUBERNETES_VERSION := 1.34.3
OLDEST_KUBERNETES_VERSION := 1.30.3
ETCD_VERSION := 3.4.16
HELM_VERSION := 4.2.0
COMPOSE_VERSION := 5.5.1
SEAWEEDFS_VERSION := 4.18
TRAEFIK_VERSION := 3.7.1
POSTGRESQL_VERSION := 18.6
OLLAMA_VERSION := 0.24.0

# A language model on Hugging Face, of 270 MB.
SMALL_MODEL := HuggingFaceTB/SmolLM2-135M-Instruct

GATEWAY_API := sigs.k8s.io/gateway-api@v1.5.1

CONDA_INSTALL := tools/conda-install.sh
CONDA_SOURCES := tools/servers.mk $(CONDA_INSTALL)
KUBE_MODULE := tools/kube/go.mod tools/kube/go.sum

.PHONY: postgresql kube-apiserver kube-tools

postgresql: prerequisites .tools/postgresql/installed

# For the tests of the operator and the chart, which need neither root nor nodes.
kube-apiserver: prerequisites .tools/kube/control-plane-installed

kube-tools: prerequisites kube-apiserver .tools/kube/node-installed .tools/bin/coredns .tools/bin/pause .tools/bin/docker-compose

.tools/kube/control-plane-installed: $(CONDA_SOURCES)
	@$(CONDA_INSTALL) kubernetes-server==$(KUBERNETES_VERSION) kube-apiserver kube-controller-manager kube-scheduler \
	  kubernetes-client==$(KUBERNETES_VERSION) kubectl etcd==$(ETCD_VERSION) etcd kubernetes-helm==$(HELM_VERSION) helm
	@mkdir -p $(@D) && touch $@

.tools/kube/node-installed: $(CONDA_SOURCES)
	@$(CONDA_INSTALL) kubernetes-node==$(KUBERNETES_VERSION) kubelet kube-proxy
	@mkdir -p $(@D) && touch $@

.tools/bin/coredns .tools/bin/pause: .tools/bin/%: tools/kube/%/main.go $(KUBE_MODULE)
	@echo 'Building $*.'
	@CGO_ENABLED=0 go -C tools/kube build -buildvcs=false -trimpath -ldflags='-s -w' -o ../../$@ ./$*
	@touch $@

.tools/bin/kube-apiserver-oldest: $(CONDA_SOURCES)
	@$(CONDA_INSTALL) kubernetes-server==$(OLDEST_KUBERNETES_VERSION) kube-apiserver:$(@F)

.tools/bin/kube-apiserver-newest: tools/kube/build-newest.sh $(KUBE_MODULE)
	@echo 'Building the newest kube-apiserver and its etcd: six minutes the first time.'
	@$<
	@touch $@

.tools/keda/built: $(wildcard tools/keda/*)
	@echo 'Building KEDA: ten minutes the first time.'
	@tools/keda/build.sh
	@touch $@

.tools/bin/docker-compose: $(CONDA_SOURCES)
	@$(CONDA_INSTALL) docker-compose==$(COMPOSE_VERSION) docker-compose

.tools/bin/weed: $(CONDA_SOURCES)
	@$(CONDA_INSTALL) seaweedfs==$(SEAWEEDFS_VERSION) weed

.tools/bin/traefik: $(CONDA_SOURCES) | .tools/gateway-api/installed
	@$(CONDA_INSTALL) traefik==$(TRAEFIK_VERSION) traefik

.tools/postgresql/installed: tools/servers.mk
	$(call conda-environment,postgresql==$(POSTGRESQL_VERSION))

.tools/ollama/installed: tools/servers.mk
	$(call conda-environment,ollama=$(OLLAMA_VERSION)=cpu*)

# For a server that needs the libraries of other packages. Its own package cache allows parallel installations.
define conda-environment
@echo 'Installing $(1) from conda-forge.'
@rm -rf $(@D)
@CONDA_PKGS_DIRS="$(CURDIR)/$(@D)-packages" \
  micromamba create --quiet --yes --prefix "$(CURDIR)/$(@D)" --override-channels --channel conda-forge '$(1)'
@rm -rf $(@D)-packages
@touch $@
endef

.tools/model/downloaded: tools/servers.mk | .tools/python/embedder
	@echo 'Downloading $(SMALL_MODEL).'
	@.tools/python/bin/hf download --quiet --local-dir $(@D) $(SMALL_MODEL) \
	  config.json model.safetensors tokenizer.json tokenizer_config.json
	@touch $@

# The CRDs that Traefik needs on Kubernetes.
.tools/gateway-api/installed: tools/servers.mk
	@go mod download $(GATEWAY_API)
	@rm -rf $(@D) && mkdir -p $(@D)
	@install -m 644 "$$(go env GOMODCACHE)/$(GATEWAY_API)"/config/crd/standard/*.yaml $(@D)
	@touch $@
