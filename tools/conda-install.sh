#!/usr/bin/env bash
# conda-install.sh PACKAGE==VERSION... PROGRAM[:NAME]...: copies programs from packages of conda-forge into .tools/bin.
# The packages' dependencies are not installed, so a program must need only the system's libraries.
set -euo pipefail
bin=$(dirname "$0")/../.tools/bin

packages=() programs=()
for argument in "$@"; do
  if [[ $argument == *==* ]]; then packages+=("$argument"); else programs+=("$argument"); fi
done
echo "Installing ${packages[*]} from conda-forge."

# On the file system of the programs, so that each one appears only when it is complete.
mkdir -p "$bin"
work=$(mktemp -d "$(cd "$bin/.." && pwd)/conda.XXXXXX")
trap 'rm -rf "$work"' EXIT

# With a package cache of its own, a call does not interfere with the calls that run beside it.
CONDA_PKGS_DIRS=$work/packages \
  micromamba create --quiet --yes --no-deps --root-prefix "$work/root" --prefix "$work/env" \
  --override-channels --channel conda-forge "${packages[@]}"

for program in "${programs[@]}"; do
  # The copy has the current time, which make needs.
  cp "$work/env/bin/${program%:*}" "$work/program"
  mv -f "$work/program" "$bin/${program#*:}"
done
