#!/usr/bin/env bash
# Builds the API server of the oldest supported Kubernetes into .tools/bin/kube-apiserver-oldest. The version is in
# go.mod alone. Tests run against it with KUBE_APISERVER=.tools/bin/kube-apiserver-oldest.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

command -v go >/dev/null || { echo 'Building Kubernetes needs Go: https://go.dev/dl' >&2; exit 1; }

# Without these flags, Kubernetes reports version 0.0.0.
kubernetes=$(go list -m -f '{{.Version}}' k8s.io/kubernetes)
minor=${kubernetes#v1.}
at=k8s.io/component-base/version
version="-X $at.gitVersion=$kubernetes -X $at.gitMajor=1 -X $at.gitMinor=${minor%%.*} -X $at.gitTreeState=clean"

CGO_ENABLED=0 go build -buildvcs=false -trimpath -ldflags "-s -w $version" \
  -o ../../.tools/bin/kube-apiserver-oldest k8s.io/kubernetes/cmd/kube-apiserver
