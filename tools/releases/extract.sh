#!/usr/bin/env bash
# extract.sh VERSION FOLDER: extracts a release from git, and installs the run-time dependencies of its own lock file.
set -euo pipefail
version="$1"
folder="$2"
root="$(dirname "$0")/../.."
commit="$(awk -v version="$version" '$1 == version { print $2 }' "$root/tools/releases/releases.txt")"

if ! git -C "$root" cat-file -e "$commit^{commit}" 2>/dev/null; then
  echo "The release tests run release $version, but this copy of the repository lacks its commit $commit." >&2
  echo "In a shallow clone, run: git fetch --unshallow. Without a .git folder, clone the repository." >&2
  exit 1
fi

rm -rf "$folder"
mkdir -p "$folder"
git -C "$root" archive "$commit" | tar -x -C "$folder"
npm install --prefix "$folder" --omit=dev --ignore-scripts --no-save --no-audit --no-fund --loglevel=error
