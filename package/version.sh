#!/bin/sh
# Prints the Debian version of the current commit. An untagged commit sorts by its date, after the
# previous release and before the tag of its own version.
set -eu
cd "$(dirname "$0")/.."
version=$(sed -n 's/^const sourceVersion = "\(.*\)"$/\1/p' node/version.go)
tag=$(git describe --tags --exact-match --match 'v[0-9]*' 2>/dev/null || true)
case $tag in
  "") TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format="$version~%cd.%h" ;;
  "v$version" | "v$version"-*) echo "${tag#v}" | tr - '~' ;;
  *)
    echo "tag $tag does not match version $version in node/version.go: correct one of them" >&2
    exit 1
    ;;
esac
