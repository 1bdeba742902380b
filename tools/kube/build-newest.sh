#!/usr/bin/env bash
# Builds the API server of the newest Kubernetes into .tools/bin/kube-apiserver-newest, and the etcd that it is released
# with. The versions are in go.mod alone.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
bin=$PWD/../../.tools/bin

# Without these flags, Kubernetes reports version 0.0.0.
kubernetes=$(go list -m -f '{{.Version}}' k8s.io/kubernetes)
minor=${kubernetes#v1.}
at=k8s.io/component-base/version
version="-X $at.gitVersion=$kubernetes -X $at.gitMajor=1 -X $at.gitMinor=${minor%%.*} -X $at.gitTreeState=clean"

export CGO_ENABLED=0 GOFLAGS=-buildvcs=false
build() { go build -trimpath -ldflags "-s -w $version" -o "$@"; }

build "$bin/kube-apiserver-newest.etcd" go.etcd.io/etcd/server/v3
build "$bin/kube-apiserver-newest" k8s.io/kubernetes/cmd/kube-apiserver
