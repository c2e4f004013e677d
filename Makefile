# Needs only Go and make. docs/testing.md describes the tests. The files included at the end have the
# targets for further checks, benchmarks and releases.

GO       ?= go
GOTEST   ?= $(GO) test
PACKAGES ?=
ARGS     ?=

export CGO_ENABLED = 0

# Builds and tests use the same compiler flags, so that they share compiled packages. Every binary is
# stripped, so generating debug information would only cost time. .ci/run sets the same flags.
COMPILE = -trimpath -gcflags=all=-dwarf=false -ldflags=-s
export GOFLAGS := $(COMPILE) $(filter-out $(COMPILE),$(shell $(GO) env GOFLAGS))

# The compiler and the linker trade memory for less garbage collection.
TOOLS = -toolexec 'env GOGC=off GOMEMLIMIT=768MiB$(if $(TOOL_THREADS), GOMAXPROCS=$(TOOL_THREADS))'
# Skip VCS stamping if git rejects the checkout, for example one owned by another user.
VCS   = $(shell git rev-parse HEAD >/dev/null 2>&1 || echo -buildvcs=false)
BUILD = $(GO) build $(TOOLS) $(VCS)

# `make lint` runs vet. Property tests get a fixed seed, as other tests do from chaos/testseed.
TEST = RAPID_SEED=$${RAPID_SEED:-1} $(GOTEST) $(TOOLS) -vet=off -timeout 30m -parallel 8
# Real-time tests have deadlines but mostly wait, so each core runs two. All share one binary.
CORES     = $(shell getconf _NPROCESSORS_ONLN)
PARALLEL ?= $(shell echo $$((2 * $(CORES))))
REAL_TIME = QUORATE_TEST_BINARY='$(CURDIR)/bin/quorate' $(TEST) -p 2 -parallel $(PARALLEL)
ALL_TIERS = -tags integration,e2e

# $(call packages_with,PATTERN,TAGS) lists the packages that have tests under TAGS, and a matching line in a test file.
packages_with = $$($(GO) list -e $(2) -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' \
	$$(grep -rlE '$(1)' --include='*_test.go' --exclude-dir=testdata . | sed 's|/[^/]*$$||' | sort -u))
INTEGRATION_PACKAGES = $(call packages_with,^//go:build integration|testing\.Short,-tags integration)
E2E_PACKAGES         = $(call packages_with,^//go:build e2e,-tags e2e)

.PHONY: all build bin/quorate demo demo-agents test test-integration test-volume e2e e2e-short test-all lint lint-shell reference clean

all: build

build: bin/quorate

# Always runs go build, which knows the embedded files and leaves a current binary alone.
bin/quorate:
	$(BUILD) -o $@ ./cmd/quorate

# Runs for about 20 seconds. LIMIT=20 checks 20 packages of any size, and LIMIT=0 checks 72 in up to two minutes.
demo: build
	bin/quorate chaos demo $(if $(LIMIT),--limit $(LIMIT),--quick) $(ARGS)

# Three scripted coding agents share one repository. Needs git, but no model.
demo-agents: build
	bin/quorate chaos agents $(ARGS)

# Unit tests, simulations and a cluster test for each guarantee. With PACKAGES, all tiers of those packages.
# Most of the time goes into building many small binaries, which is cheapest with one thread for each.
ifeq ($(PACKAGES),)
test: TOOL_THREADS = 1
test:
	GOGC=400 $(TEST) -p $$(($(CORES) + 1)) $(ARGS) -short ./...
else
test:
	$(TEST) $(ALL_TIERS) $(ARGS) $(PACKAGES)
endif

# Clusters in virtual time, and the cases that -short omits.
test-integration:
	@$(TEST) -tags integration $(ARGS) $(or $(PACKAGES),$(INTEGRATION_PACKAGES))

# Nodes and workers in real time, on real sockets and disks.
e2e: build
	@$(REAL_TIME) -tags e2e $(ARGS) $(or $(PACKAGES),$(E2E_PACKAGES))

test-all: test test-integration e2e

test-volume: test-integration

e2e-short: override ARGS += -short
e2e-short: e2e

STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2
# Every Go module of the repository. `make lint MODULES=.` checks only the main one.
MODULES ?= . $(patsubst %/go.mod,./%,$(shell .ci/files '*/go.mod' ':!*/testdata/*' | xargs -0))
lint:
	@unformatted=$$(gofmt -l $$(git ls-files '*.go' | grep -v /testdata/)); \
	if [ -n "$$unformatted" ]; then echo "gofmt would change:"; echo "$$unformatted"; exit 1; fi
	@set -ex; for module in $(MODULES); do \
		GOGC=300 $(GO) -C $$module vet $(ALL_TIERS) ./...; \
		GOGC=300 $(GO) -C $$module run $(STATICCHECK) $(ALL_TIERS) ./...; \
	done

# Checks the shell scripts and the GitHub workflows. Needs ShellCheck and actionlint.
lint-shell:
	@.ci/files '*.sh' .ci/run .ci/files 'package/debian/p*' | xargs -0 shellcheck
	actionlint

# Regenerates the pages of docs/reference that are marked DO NOT EDIT.
reference:
	$(TEST) $(ALL_TIERS) -count=1 -run '^TestReference' $(call packages_with,^func TestReference,$(ALL_TIERS)) -args -golden

clean:
	rm -rf bin dist

include chaos/checks.mk bench/bench.mk package/release.mk
