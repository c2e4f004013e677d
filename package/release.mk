# Release builds, and tests of other platforms. The top-level Makefile includes this file.

.PHONY: release package sdk-packages checksums check-platforms test-slim test-cross smoke-cross

# Reproducible, static, stripped binaries for each supported platform. The version
# comes from the commit.
PLATFORMS ?= linux/amd64 linux/arm64 linux/arm darwin/amd64 darwin/arm64
RELEASE    = GOARM=7 $(BUILD) $(if $(VCS),,-buildvcs=true)
release:
	@mkdir -p dist
	@set -ex; for p in $(PLATFORMS); do \
		GOOS=$${p%/*} GOARCH=$${p#*/} $(RELEASE) -o dist/quorate-$${p%/*}-$${p#*/} ./cmd/quorate; \
	done
	@ls -l dist

# Type-checks every platform and the slim build, which takes seconds instead of minutes each.
# It also tests the only package that differs with Go's earlier JSON encoder.
check-platforms:
	$(GO) test -count=1 ./chaos/checks/tidy -run '^TestPlatforms$$' -args -platforms '$(PLATFORMS) windows/amd64 linux/arm/quorate_slim'
	GOEXPERIMENT=nojsonv2 $(GO) test ./internal/stable

# Debian packages for both architectures, and dist/image, the build context for
# package/Containerfile. Needs dpkg-deb. An untagged commit gets a date-based version.
PACKAGE_VERSION ?= $$(package/version.sh)
package: PLATFORMS = linux/amd64 linux/arm64
package: release
	version=$(PACKAGE_VERSION) && package/build.sh "$$version"
	@ls -l dist/*.deb

# The Python wheel and the npm tarball. Needs pip and Node.js 26.
sdk-packages:
	@mkdir -p dist
	python3 -m pip wheel --no-index --no-deps --wheel-dir dist node/client/python
	cd node/client/typescript/quorate && npm ci --no-audit --no-fund --ignore-scripts && npm pack --silent --pack-destination '$(CURDIR)/dist'

# Lists the binaries and packages that are in dist. `sha256sum -c SHA256SUMS` verifies them there.
checksums:
	cd dist && sha256sum quorate[-_]* >SHA256SUMS

# Slim nodes alone, and in a cluster with a full node. Prints the size of the smallest program that embeds one.
test-slim: build
	$(BUILD) -tags quorate_slim -o bin/minimal ./bench/minimal
	@wc -c bin/minimal
	$(TEST) -tags quorate_slim $(ARGS) ./node/internal/slim/... -args -quorate '$(CURDIR)/bin/quorate'

# Runs ARM code under qemu-user (Debian: apt-get install qemu-user), without binfmt_misc.
CROSS ?= arm arm64
QEMU   = qemu-$$(echo $$arch | sed s/arm64/aarch64/)
test-cross: smoke-cross
	@set -ex; for arch in $(CROSS); do \
		GOARCH=$$arch GOARM=7 $(GO) test -timeout 60m -vet=off -exec $(QEMU) $(ARGS) ./sched/... ./ledger/... ./node/api/line; \
	done

smoke-cross: build
	@$(MAKE) release PLATFORMS='$(addprefix linux/,$(CROSS))'
	@set -ex; for arch in $(CROSS); do \
		$(TEST) -tags e2e -count=1 ./chaos/e2e/smoke -args -emulator $(QEMU) -foreign '$(CURDIR)'/dist/quorate-linux-$$arch -native '$(CURDIR)/bin/quorate'; \
	done
