#!/bin/sh
# Builds a Debian package for each architecture from the binaries in dist, and
# prepares the container build context. The output is reproducible.
#   package/build.sh VERSION
set -eu
cd "$(dirname "$0")/.."
version=$1
command -v dpkg-deb >/dev/null || { echo "dpkg-deb is missing: install dpkg" >&2; exit 1; }
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export SOURCE_DATE_EPOCH
umask 022

quorate=dist/quorate-linux-$(go env GOHOSTARCH)
shared=dist/debian/shared doc=dist/debian/shared/usr/share/doc/quorate
rm -rf dist/debian dist/image
mkdir -p "$doc" "$shared/usr/bin" "$shared/var/lib/quorate" "$shared/usr/share/lintian/overrides" dist/image/data

# Everything but the binary is the same for all architectures.
install -D -m 644 -t "$shared/lib/systemd/system" package/quorate.service package/quorate-link.service
install -D -m 644 -t "$shared/etc/quorate" package/quorate.yaml package/link.yaml
install -m 644 package/debian/copyright "$doc/copyright"
install -m 644 package/debian/overrides "$shared/usr/share/lintian/overrides/quorate"
install -m 644 docs/README.md docs/*.svg docs/*.png docs/alerts.yaml docs/dashboard.json "$doc"
# The manual's index is the only list of its pages.
for page in $(sed -n 's/^- \[[^]]*\](\([^)]*\)): .*/\1/p' docs/README.md) understand/benchmarks.svg examples/README.md; do
  install -D -m 644 "docs/$page" "$doc/$page"
done
"$quorate" manual "$shared/usr/share/man/man1"
gzip -9n "$shared"/usr/share/man/man1/*
for shell in bash:bash-completion/completions/quorate zsh:zsh/vendor-completions/_quorate fish:fish/vendor_completions.d/quorate.fish; do
  mkdir -p "$(dirname "$shared/usr/share/${shell#*:}")"
  "$quorate" completion "${shell%%:*}" >"$shared/usr/share/${shell#*:}"
done
printf 'quorate (%s) stable; urgency=medium\n\n  * See the commit log for changes.\n\n -- The Quorate authors <quorate@users.noreply.github.com>  %s\n' \
  "$version" "$(date -uR -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$doc/changelog.gz"

# Ship the licences of the modules linked into the binary.
go list -deps -f '{{with .Module}}{{if .Dir}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}{{end}}' ./cmd/quorate | sort -u |
  while read -r module release dir; do
    for text in "$dir"/LICEN[CS]E* "$dir"/COPYING* "$dir"/NOTICE*; do
      [ ! -f "$text" ] || { printf '\n==== %s %s: %s\n\n' "$module" "$release" "$(basename "$text")"; cat "$text"; }
    done
  done | gzip -9n >"$doc/third-party.gz"
cp "$doc/third-party.gz" dist/image

# The image needs root certificates for outbound HTTPS. Take only Mozilla's, because the
# host's bundle may include private CAs.
roots=/usr/share/ca-certificates/mozilla
[ -d "$roots" ] || { echo "$roots is missing: install ca-certificates" >&2; exit 1; }
find "$roots" -name '*.crt' -print0 | LC_ALL=C sort -z | xargs -0 awk 1 >dist/image/ca-certificates.crt

for arch in amd64 arm64; do
  root=dist/debian/$arch
  cp -a "$shared" "$root"
  install -m 755 "dist/quorate-linux-$arch" "$root/usr/bin/quorate"
  cp "dist/quorate-linux-$arch" dist/image
  mkdir "$root/DEBIAN"
  install -m 755 package/debian/postinst package/debian/prerm package/debian/postrm "$root/DEBIAN"
  install -m 644 package/debian/templates "$root/DEBIAN"
  printf '/etc/quorate/%s\n' quorate.yaml link.yaml >"$root/DEBIAN/conffiles"
  (cd "$root" && find usr lib -type f -exec md5sum {} + | LC_ALL=C sort -k 2) >"$root/DEBIAN/md5sums"
  cat >"$root/DEBIAN/control" <<CONTROL
Package: quorate
Version: $version
Architecture: $arch
Section: net
Priority: optional
Maintainer: The Quorate authors <quorate@users.noreply.github.com>
Installed-Size: $(du -sk --exclude=DEBIAN "$root" | cut -f 1)
Depends: adduser, debconf (>= 0.5) | debconf-2.0
Suggests: bash-completion
Homepage: https://github.com/quorate/quorate
Description: coordination for fleets of AI agents
 Quorate assigns each task to an agent that can run it, reassigns the task if
 the agent dies, and never blindly repeats an effect that must happen once. It
 runs as three identical nodes, without a database or broker, and keeps a
 verifiable record of every change.
 .
 This package contains the node, its CLI, and systemd services for the node and
 for an edge site's link. Configure /etc/quorate before enabling them.
CONTROL
  find "$root" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
  dpkg-deb --root-owner-group -Zxz -z2 --build "$root" "dist/quorate_${version}_$arch.deb"
done
rm -rf dist/debian
