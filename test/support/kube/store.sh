#!/usr/bin/env bash
# store.sh STORE ARCHIVE...: creates STORE, a containerd folder with these images unpacked. Nodes start with links to
# it, because unpacking the images for each node would dominate the startup time.
set -euo pipefail

if [[ ${KUBE_STORE_INSIDE:-} != 1 ]]; then
  # As process 1 of its own PID namespace, so that containerd ends with this script.
  KUBE_STORE_INSIDE=1 exec unshare --mount --pid --fork --kill-child=KILL --mount-proc "${BASH_SOURCE[0]}" "$@"
fi

store=$1
shift
rm -rf "$store" "$store.part"
mkdir -p "$store.part"
mount --make-rprivate /
mount -t tmpfs -o mode=755 run /run
cat >/run/containerd.toml <<X
version = 2
root = "$store.part"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.devmapper",
  "io.containerd.snapshotter.v1.zfs", "io.containerd.snapshotter.v1.aufs", "io.containerd.internal.v1.opt"]
X
containerd -c /run/containerd.toml --log-level warn &
for _ in {1..600}; do
  ctr version >/dev/null 2>&1 && break
  sleep 0.05
done
for archive in "$@"; do ctr -n k8s.io images import --digests=false "$archive" >/dev/null; done
# The same image under another name, for tests of updates.
ctr -n k8s.io images tag docker.io/library/agenthub:dev docker.io/library/agenthub:next >/dev/null
kill %1
wait %1 || true
mv "$store.part" "$store"
