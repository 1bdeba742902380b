#!/usr/bin/env bash
# Builds the operator and the metrics server of KEDA into .tools/keda, beside its manifests. The version is in go.mod.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
out=$PWD/../../.tools/keda
module=github.com/kedacore/keda/v2

# KEDA links the SDKs of all its scalers, which compile faster without optimization and debug information.
CGO_ENABLED=0 go build -buildvcs=false -trimpath -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o "$out/" \
  $module/cmd/operator $module/cmd/adapter
rm -rf "$out/config"
cp -r --no-preserve=mode "$(go list -m -f '{{.Dir}}' $module)/config" "$out/config"
