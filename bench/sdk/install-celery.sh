#!/bin/sh
# Creates .python, an environment with Celery, from conda-forge, PyPI or the system's packages.
# Quorate's SDK runs on the same interpreter.
# shellcheck disable=SC2317,SC2329 # the loop calls the from_ functions by name
set -eu
cd "$(dirname "$0")"
env=$PWD/.python
installed() { "$env/bin/python3" -c 'import celery, redis, sys; assert sys.version_info >= (3, 11)' 2>/dev/null; }
from_conda() { command -v micromamba >/dev/null && micromamba create -y -q -p "$env" -c conda-forge python=3.13 'celery=5' redis-py hiredis; }
from_pypi() { python3 -m venv "$env" && "$env/bin/pip" install -q 'celery[redis]==5.*' hiredis; }
from_system() { /usr/bin/python3 -m venv --without-pip --system-site-packages "$env"; }

installed && exit
for source in from_conda from_pypi from_system; do
  rm -rf "$env"
  "$source" && installed && exit
done
rm -rf "$env"
echo "cannot install Celery: it needs micromamba, or Python 3.11 or later with pip" >&2
exit 1
