# Attaches the binaries, the packages and their checksums to the release of a tag. It runs no test: pass `.ci/run full`
# before you push the tag.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the version of a binary comes from the tag
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true # go.mod names only the first release, without its security fixes
          cache: false # build only from the tagged source
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Check that the tag matches the source's version
        run: package/version.sh
      - name: Build
        run: |
          make release
          make package
          make sdk-packages
      - name: Compute the checksums
        run: |
          # The Debian version of a prerelease has a tilde, which GitHub would replace in the file's name.
          for file in dist/*~*.deb; do
            [ ! -e "$file" ] || mv "$file" "${file//\~/.}"
          done
          make checksums
      - name: Attach the files
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          files=(dist/quorate[-_]* dist/SHA256SUMS)
          if gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1; then
            gh release upload "$GITHUB_REF_NAME" --clobber "${files[@]}"
          else
            gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$PRERELEASE" --notes "" "${files[@]}"
          fi
