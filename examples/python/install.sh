#!/usr/bin/env bash
# install.sh FOLDER [REQUIREMENTS...]: makes a Python environment there, with the SDK, the packages for its tests, those in
# the named files, and the stubs of the event bus. Concurrent calls are safe: one installs, and the others wait for it.
set -euo pipefail
root="$(dirname "$0")/../.."
sdk="$root/packages/python"
python="$1/bin/python"
requirements=("$sdk/requirements-dev.txt" "${@:2}")

# The lock lasts until this script closes the descriptor. macOS has no flock command.
mkdir -p "$1"
exec 9>"$1/install.lock"
python3 -c 'import fcntl; fcntl.flock(9, fcntl.LOCK_EX)'

# A second installation would remove the SDK for a moment, while the first caller already uses it.
inputs="$(cat "$0" "$sdk"/{pyproject.toml,stubs.py} "$root"/proto/{eventbus,agenthub/v1}/*.proto "${requirements[@]}" | cksum)"
if [ "$inputs" = "$(cat "$1/inputs" 2>/dev/null)" ] && "$python" -c 'import agenthub' 2>/dev/null; then exit; fi

rm -f "$1/inputs"
python3 -m venv "$1"
"$python" -m pip install --quiet --disable-pip-version-check -e "$sdk" "${requirements[@]/#/--requirement=}"
packages="$("$python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')"
"$python" -m grpc_tools.protoc -I "$root/proto" --python_out="$packages" --grpc_python_out="$packages" \
  "$root"/proto/eventbus/*.proto
echo "$inputs" >"$1/inputs"
