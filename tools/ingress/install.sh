#!/usr/bin/env bash
# Installs what the tests of proxies need: Traefik, as .tools/bin/traefik, and the CRDs of the Gateway API, in
# .tools/gateway-api.
set -euo pipefail

TRAEFIK=3.7.1
GATEWAY_API=v1.5.1

tools=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)/.tools
fail() { echo "$*" >&2; exit 1; }

command -v micromamba >/dev/null || fail 'Installing Traefik from conda-forge needs micromamba: https://mamba.readthedocs.io'
command -v go >/dev/null || fail 'Downloading the Gateway API needs Go: https://go.dev/dl'

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

module=sigs.k8s.io/gateway-api@$GATEWAY_API
go mod download "$module"
rm -rf "$tools/gateway-api"
install -D -m 644 -t "$tools/gateway-api" "$(go env GOMODCACHE)/$module"/config/crd/standard/*.yaml

micromamba create --quiet --yes --prefix "$work/traefik" --override-channels --channel conda-forge "traefik==$TRAEFIK"
install -D "$work/traefik/bin/traefik" "$tools/bin/traefik"
