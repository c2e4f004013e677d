#!/bin/sh
# Rebuilds zones.tar.gz from the newest tzdata package of Debian. Run apt-get update first.
# The IANA time zone database is in the public domain.
set -eu
out=$(cd "$(dirname "$0")" && pwd)/zones.tar.gz
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get download tzdata
dpkg-deb -x tzdata_*.deb .
/usr/sbin/zic -b fat -r @0 -d zones usr/share/zoneinfo/tzdata.zi
sed -n '1s/^# version //p' usr/share/zoneinfo/tzdata.zi >zones/+VERSION
tar -C zones -cf zones.tar --sort=name --dereference --hard-dereference --mtime=@0 --owner=0 --group=0 --numeric-owner --mode=644 .
gzip -9n <zones.tar >"$out"
