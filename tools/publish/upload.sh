#!/usr/bin/env bash
# upload.sh image|chart|npm|wheel FILE: uploads one built file. docs/internals/releasing.md lists the environment variables.
set -euo pipefail
usage='usage: upload.sh image|chart|npm|wheel FILE'
kind="${1:?$usage}"
file="$(realpath "${2:?$usage}")"
root="$(dirname "$0")/../.."

# Keeps credentials out of the user's own configuration.
logins="$(mktemp -d)"
trap 'rm -rf "$logins"' EXIT

case "$kind" in
  image)
    : "${IMAGE_REPOSITORY:?}" "${OCI_USERNAME:?}" "${OCI_PASSWORD:?}"
    version="$(jq --raw-output .version "$root/package.json")"
    export REGISTRY_AUTH_FILE="$logins/skopeo.json"
    skopeo login --username "$OCI_USERNAME" --password-stdin "${IMAGE_REPOSITORY%%/*}" <<<"$OCI_PASSWORD"
    skopeo copy --all --preserve-digests --retry-times 3 "oci-archive:$file" "docker://$IMAGE_REPOSITORY:$version"
    ;;
  chart)
    : "${CHART_REPOSITORY:?}" "${OCI_USERNAME:?}" "${OCI_PASSWORD:?}"
    export HELM_REGISTRY_CONFIG="$logins/helm.json"
    helm registry login --username "$OCI_USERNAME" --password-stdin "${CHART_REPOSITORY%%/*}" <<<"$OCI_PASSWORD"
    helm push "$file" "oci://$CHART_REPOSITORY"
    ;;
  npm)
    : "${NPM_REGISTRY_URL:?}"
    registry="${NPM_REGISTRY_URL%/}/"
    options=(--registry "$registry")
    # Without a token, npm uses trusted publishing in a workflow, and the session of `npm login` elsewhere.
    if [[ -n ${NPM_TOKEN:-} ]]; then
      echo "//${registry#*://}:_authToken=$NPM_TOKEN" >"$logins/npmrc"
      options+=(--userconfig "$logins/npmrc")
    fi
    npm publish "$file" "${options[@]}"
    ;;
  wheel)
    : "${PYPI_UPLOAD_URL:?}" "${PYPI_TOKEN:?}"
    TWINE_USERNAME=__token__ TWINE_PASSWORD="$PYPI_TOKEN" \
      twine upload --non-interactive --disable-progress-bar --repository-url "$PYPI_UPLOAD_URL" "$file"
    ;;
  *)
    echo "$usage" >&2
    exit 2
    ;;
esac
