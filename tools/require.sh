#!/usr/bin/env bash
# require.sh NAME...: checks that this machine has the named prerequisites. If it doesn't, the script lists all that are missing,
# prints one command that installs them, and fails. As root, it first installs the missing Debian packages, unless CHECK_ONLY is set.
set -euo pipefail
cd "${BASH_SOURCE[0]%/*}/.."

# Strings, because the bash of macOS treats an empty array as unset.
missing='' packages='' commands=''

has() { command -v "$1" >/dev/null; }

if has apt-get; then manager=apt; elif has brew; then manager=brew; else manager=none; fi

# lacks DESCRIPTION [DEBIAN_PACKAGES] [HOMEBREW_PACKAGES] [COMMAND]: the command is for a machine without such a package.
lacks() {
  missing+="  - $1"$'\n'
  if [[ $manager == apt && -n ${2:-} ]]; then packages+=" $2"
  elif [[ $manager == brew && -n ${3:-} ]]; then packages+=" $3"
  elif [[ -n ${4:-} ]]; then commands+=" && $4"
  fi
}

# is_at_least MAJOR MINOR TEXT: compares the first version in the text.
is_at_least() {
  [[ $3 =~ ([0-9]+)\.([0-9]+) ]] && ((BASH_REMATCH[1] > $1 || (BASH_REMATCH[1] == $1 && BASH_REMATCH[2] >= $2)))
}

# The system's package can't replace a language that is installed but too old, so those cases name a download page.
check_node() {
  if has node && ! is_at_least 20 0 "$(node --version)"; then
    lacks "Node 20 or newer, instead of $(node --version): https://nodejs.org/en/download" '' node
  elif ! has node || ! has npm; then
    lacks 'Node 20 or newer, with npm' 'nodejs npm' node
  fi
  local libraries
  libraries=$(PATH=$PATH:/sbin ldconfig -p 2>/dev/null || true)
  if [[ $libraries == *libc.so.6* && $libraries != *libatomic.so.1* ]]; then
    lacks "the library libatomic, which the project's own Node needs" libatomic1
  fi
}

check_python() {
  if has python3 && ! is_at_least 3 11 "$(python3 --version)"; then
    lacks "Python 3.11 or newer, instead of $(python3 --version): https://www.python.org/downloads" '' python
  elif ! python3 -c 'import ensurepip, venv' 2>/dev/null; then
    lacks 'Python 3.11 or newer, with venv' python3-venv python
  fi
}

check_go() {
  if ! has go; then lacks 'Go 1.26 or newer' golang-go go; return; fi
  local version
  version=$(go env GOVERSION)
  # Since 1.21, Go downloads the version that a module needs, unless GOTOOLCHAIN forbids that.
  if is_at_least 1 26 "$version" || [[ $(go env GOTOOLCHAIN) == *auto ]]; then return; fi
  lacks "Go 1.26 or newer, instead of $version: https://go.dev/dl" '' go
}

check_nats() {
  tools/find-nats.sh >/dev/null && return
  if has go; then check_go; else lacks 'nats-server 2.11 or newer, or Go 1.26 or newer to build it' golang-go nats-server; fi
}

check_history() {
  local version commit
  if [[ ! -e .git ]]; then lacks 'the git history, which has the code of old releases: use a clone, not an archive'; return; fi
  has git || return 0
  while read -r version commit _; do
    if [[ $version == [0-9]* ]] && ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
      lacks "the git history, which has the code of release $version" '' '' 'git fetch --unshallow'
      return
    fi
  done <tools/releases/releases.txt
}

check_kubernetes_node() {
  local package
  for package in containerd runc containernetworking-plugins nftables iptables conntrack busybox-static openssl iproute2; do
    [[ $(dpkg-query -W -f '${Status}' $package 2>/dev/null) == *' installed' ]] || lacks "the Debian package $package" $package
  done
}

for name in "$@"; do
  case $name in
    node | python | go | nats | history | kubernetes-node) "check_${name/-/_}" ;;
    git | curl | jq | buildah) has "$name" || lacks "$name" "$name" "$name" ;;
    cc) has cc || lacks "a C compiler, for Go's race detector" 'gcc libc6-dev' ;;
    chrome) tools/find-chrome.sh >/dev/null || lacks 'Chrome or Chromium, or its path in CHROME_BIN' chromium google-chrome ;;
    micromamba) has micromamba || lacks micromamba '' micromamba 'bash <(curl -fL https://micro.mamba.pm/install.sh)' ;;
    nginx) has nginx || has /usr/sbin/nginx || lacks nginx nginx nginx ;;
    disk-faults)
      has strace || lacks strace strace
      has mkfs.ext4 || lacks mkfs.ext4 e2fsprogs
      ;;
    root) ((EUID == 0)) || lacks 'root privileges: run make with sudo' ;;
    *) echo "require.sh knows no prerequisite \"$name\"." >&2; exit 2 ;;
  esac
done
[[ -n $missing ]] || exit 0

if [[ -n $packages && $manager == apt && $EUID == 0 && -z ${CHECK_ONLY:-} ]]; then
  echo "Installing$packages."
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -qq --yes --no-install-recommends $packages >/dev/null
  CHECK_ONLY=1 exec tools/require.sh "$@"
fi

if [[ -n $packages ]]; then
  ((EUID == 0)) && sudo='' || sudo='sudo '
  case $manager in
    apt) commands=" && ${sudo}apt-get update && ${sudo}apt-get install$packages$commands" ;;
    brew) commands=" && brew install$packages$commands" ;;
  esac
fi
printf 'These prerequisites are missing:\n%s' "$missing" >&2
[[ -z $commands ]] || printf 'To install:\n  %s\n' "${commands# && }" >&2
exit 1
