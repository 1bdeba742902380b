#!/usr/bin/env bash
# Prints the path of the nats-server on the PATH, or fails if there is none of release 2.11 or newer.
set -euo pipefail

found=$(command -v nats-server)
[[ $("$found" --version) =~ ([0-9]+)\.([0-9]+) ]] || exit 1
((BASH_REMATCH[1] > 2 || (BASH_REMATCH[1] == 2 && BASH_REMATCH[2] >= 11))) || exit 1
echo "$found"
