#!/usr/bin/env bash
# Prints the path of an installed Chrome or Chromium, or fails. The variable CHROME_BIN selects one.
set -euo pipefail

candidates=(chromium google-chrome google-chrome-stable chromium-browser chrome /opt/google/chrome/chrome)
for app in 'Google Chrome' Chromium; do
  candidates+=({,~}"/Applications/$app.app/Contents/MacOS/$app")
done
[ -z "${CHROME_BIN:-}" ] || candidates=("$CHROME_BIN")

for candidate in "${candidates[@]}"; do
  if command -v "$candidate"; then exit; fi
done
exit 1
