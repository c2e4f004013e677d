# `make demo`, `make test` and `make e2e` need only Go and make. `make race` also needs a
# C compiler.

GO          ?= go
STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOTEST      ?= $(GO) test
PACKAGES    ?=
ARGS        ?=

export CGO_ENABLED = 0

# Builds and tests use the same compiler flags, so that they share compiled packages. Every binary is
# stripped, so generating debug information would only cost time. .ci/run sets the same flags.
COMPILE = -trimpath -gcflags=all=-dwarf=false -ldflags=-s
export GOFLAGS := $(COMPILE) $(filter-out $(COMPILE),$(shell $(GO) env GOFLAGS))

# Skip VCS stamping if git rejects the checkout, for example one owned by another user.
VCS     = $(shell git rev-parse HEAD >/dev/null 2>&1 || echo -buildvcs=false)
# The compiler and the linker trade memory for less garbage collection.
TOOLS   = -toolexec 'env GOGC=300'
BUILD   = $(GO) build $(TOOLS) $(VCS)

.PHONY: all build bin/quorate release package check-platforms test-slim test-cross smoke-cross test test-volume stress e2e e2e-short kills crew-agents race race-virtual race-real race-list lint tidy reference apidiff demo demo-agents bench bench-peers vet-peers check-peers chaos sim sim-cluster fuzz clean

all: build

build: bin/quorate

# Always runs go build, which knows the embedded files and leaves a current binary alone.
bin/quorate:
	$(BUILD) -o $@ ./cmd/quorate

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
check-platforms:
	$(GO) test -count=1 ./chaos/checks/tidy -run '^TestPlatforms$$' -args -platforms '$(PLATFORMS) windows/amd64 linux/arm/quorate_slim'

# Debian packages for both architectures, and dist/image, the build context for
# package/Containerfile. Needs dpkg-deb. An untagged commit gets a date-based version.
PACKAGE_VERSION ?= $$(package/version.sh)
package: PLATFORMS = linux/amd64 linux/arm64
package: release
	version=$(PACKAGE_VERSION) && package/build.sh "$$version"
	@ls -l dist/*.deb

# Packages whose tests run clusters and workers in real time, on real sockets and disks.
E2E = ./bench ./chaos ./chaos/e2e/applications ./chaos/e2e/backlog ./chaos/e2e/install ./chaos/e2e/thresholds ./chaos/proc ./cmd/quorate ./cmd/quorate/internal/crew ./node ./node/client ./node/client/execagent ./node/client/internal/workertest ./node/client/internal/conformance ./node/internal/admin/advicetest \
	$(wildcard ./node/internal/*/e2etest)

# Real-time tests mostly wait, so each core runs two.
PARALLEL ?= $(shell echo $$((2 * $$(getconf _NPROCESSORS_ONLN))))

# `make lint` runs vet. Property tests get a fixed seed, as other tests do from chaos/testseed.
TEST = RAPID_SEED=$${RAPID_SEED:-1} $(GOTEST) $(TOOLS) -timeout 15m -parallel 8 -vet=off -tags integration,e2e

# Tests of volume, without the prefix Test. Each takes several seconds, for its many seeds, cases, tasks or bytes.
VOLUME = Chaos CostsPerTask SiteSimulation Sim MonthOfAFleet NeverTwoClusters LostHistoryAtRandomCuts Mutations WakeupSweep [A-Za-z]*Exhaustive \
	QueryBoundsLargeCounts GrowthDoublesCapacity GrownClusterAvoidsFullShards ShortMinorityStandsAside TenBudgets Headroom SmallTasksAndArchive \
	BacklogWithStepsDrains WorkResumesAfterRetention LargestFile LargeAcrossNodes ManyAgentsAreListed ConstantMemory \
	DamagedSurvivorLosesOnlyWhatItNames DamagedPayloadFailsOnlyItsTask DamagedNodeKeepsLastIntactBackup RepairOfAnyFile \
	RescueAfterBitFlips RescueSurvivesPowerCuts EachFailedReadIsRepaired \
	SnapshotStream HistoryIsBoundedAndKeepsLostFiles [A-Za-z]*IsolatesFleets RoutesIsolateFleets Every[A-Za-z]*Meets[A-Za-z]* \
	DeclarationsAreLimitedInNumber OneKeyTenThousandTimes FloodOfWaitingTasksGoesToDisk ManyShardsShareSmallHost \
	ConversationsStayWarm LimitsSkipGeneratedFilesFirst ErasedTextLeavesEveryFileAndAPI LimitUnderRandomFaults \
	LargestCluster \
	ShortRuns Bloom LineWithErrorIsNotHarmless LargeYAML LargeTaskOnAThinLink GrowthSurvivesKillsAndShrinking SchemaWork
# Slow variations of a guarantee that another test checks in `make test`.
VOLUME += LinkedWorktreesHaveOwnSnapshots ConcurrentSaves SubmoduleFiles FailureRuleInTheRunner KeyedRetryAfterAnEffectNeedsAChoice \
	RunnerMakesAsManyCallsAsACluster MapWaitsOnlyForCallsThroughTheProxy ChildBorrowsTheLockOfItsWaitingAncestor FailureIsVisibleAndRetried \
	ThroughOneNode VerifyNamesTheCause DiagnosisOutlastsANodeAndEndsByItself GrowthDuringABackup GrowthBetweenRestores \
	GrowthWithoutMostFoundersEndsByARestore QueriesDuringGrowth GrownClusterIsKnownToALaterMember GrownClusterServesPoolsBesideALeaderlessShard \
	GrownClusterListsTasksInTheConsole RejoinWhileAnotherNodeIsDown RejoinWhenTheVolumeReturns RepairOfTwoRunningNodes RescueReplaysCompleteLog \
	DamagedNodeReclaimsAndPostponesPurge BootBehind BootAheadOnce WaitsOnADeviceWithoutABatteryClock ItemThatAlwaysMeetsAnOutageFailsItsTask \
	MapOutlastsAnOutage WorkflowOutlastsAnOutage OutageIsWaitedForOnlyOnce CallMayTakeAnHour PaidCallUsesAttempts LimitsWithoutAResetBackOff \
	MCPLongCallStreamsProgressAndKeepsItsLease ReaderTakesOnSensitiveClasses TransactionClient HandoffMessagesWithOwnIDs AuditQueryListsActions \
	HigherPriorityStartsBesideATaskThatRunsAlone OnlyThePoisonTaskFails SilentLinkDoesNotEndALease IdleAgentsAddLittleTraffic \
	EraseFindsTheTreeAfterRetention LinkOutagesAreOneWarning LinkOutageIsOneWarningAtTheSite RetryOutlastsTheReceiversRetention \
	LinkExplainsAFullReceiverAndAStalledCopy
VOLUME_TESTS = Test($(shell echo '$(strip $(VOLUME))' | tr ' ' '|'))

# The directories of the packages that have tests, except those of `make e2e`, `make tidy` and `make apidiff`.
QUICK = $$($(GO) list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./... \
	| grep -vxF "$$($(GO) list $(E2E) ./chaos/e2e/... ./chaos/checks/... ./chaos/released)" | sed "s|^$$($(GO) list -m)|.|")

# Unit tests, simulations and whole clusters in virtual time. With PACKAGES, it includes their tests of volume.
test:
	@$(TEST) $(ARGS) $(or $(PACKAGES),-skip '^$(VOLUME_TESTS)$$' $(QUICK))

test-volume:
	@$(TEST) -run '^$(VOLUME_TESTS)$$' $(ARGS) $$(for p in $(QUICK); do ! grep -qE '^func $(VOLUME_TESTS)\(' $$p/*_test.go || echo $$p; done)

# These tests have wall-clock deadlines, so only two packages run at a time. All share one binary.
REAL_TIME = QUORATE_TEST_BINARY='$(CURDIR)/bin/quorate' $(TEST) -timeout 30m -p 2 -parallel $(PARALLEL)
e2e: build
	$(REAL_TIME) $(ARGS) $(or $(PACKAGES),$(E2E))

# Omits the benchmarks' tests, the console in Chromium, the upgrades, SDK tests and examples of all but
# the latest release, and RELEASED_SDKS: the tests that build the released SDKs.
RELEASED_SDKS ?= TestReleasedSuites|TestReleasedExamples|TestRollingUpgradeWithSteps|
e2e-short: build
	$(REAL_TIME) -skip '$(RELEASED_SDKS)InABrowser|^Test(RollingUpgrade|ReleasedSuites|ReleasedExamples)$$/older' $(ARGS) $(filter-out ./bench,$(E2E))

# Repeats each test with new seeds, RUNS times or for TIME, and lists each failure with its rate and log.
# RUN selects tests by name, and SINCE those that were added or changed since a commit. JOBS tests run at once.
#   make stress PACKAGES=./sched/... RUN=Steal RUNS=5000 TIME=2m
stress: RUNS  = 300
stress: TIME  = 10s
stress: RUN   = .
stress: SINCE =
stress: JOBS  = $(PARALLEL)
stress: build
	@QUORATE_TEST_BINARY='$(CURDIR)/bin/quorate' $(GO) run $(VCS) ./chaos/checks/stress -runs $(RUNS) -time $(TIME) -jobs $(JOBS) \
		-run '$(value RUN)' -since '$(SINCE)' $(ARGS) $(or $(PACKAGES),./...)

# Kills SDK workers and nodes under load. No saved step, payment or scheduled time may be repeated.
KILLS ?= 100
kills: build
	$(TEST) -count=1 -v -run '^TestKills$$' $(ARGS) ./chaos/e2e/applications -args -kills $(KILLS) -quorate '$(CURDIR)/bin/quorate'

# Runs the crew's scenario with the real Claude Code, Codex, Gemini CLI and opencode against a scripted
# model, in a loopback-only network namespace. `make e2e` runs it with stand-ins. Needs Linux, Node.js 22,
# git, unshare and ip. AGENTS names an npm project that has the agents, instead of the pinned versions.
AGENTS ?=
crew-agents: build
	$(if $(AGENTS),,chaos/e2e/backlog/install-agents.sh)
	$(TEST) -timeout 30m -count=1 -v -exec '"$(CURDIR)/chaos/e2e/backlog/isolate.sh"' ./chaos/e2e/backlog $(ARGS) \
		-args -quorate '$(CURDIR)/bin/quorate' -agents '$(or $(abspath $(AGENTS)),$(CURDIR)/chaos/e2e/backlog/testdata/agents)'

# Slim nodes alone, and in a cluster with a full node. The smallest program that embeds one must not outgrow its limit.
MAX_SLIM_BYTES = 44000000
test-slim: build
	$(BUILD) -tags quorate_slim -o bin/minimal ./bench/minimal
	@size=$$(wc -c <bin/minimal); echo "bin/minimal: $$size bytes, limit $(MAX_SLIM_BYTES)"; [ $$size -le $(MAX_SLIM_BYTES) ]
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
		$(TEST) -count=1 ./chaos/e2e/smoke -args -emulator $(QEMU) -foreign '$(CURDIR)'/dist/quorate-linux-$$arch -native '$(CURDIR)/bin/quorate'; \
	done

# Only the concurrency-critical packages. End-to-end tests run nodes as separate
# processes, which the race detector cannot see. RACE_SKIP names tests of volume,
# which take minutes with the detector; `make race RACE_SKIP=` runs them too.
# RACE_SHORT=1 also skips the scheduler's model checks, which start no goroutine.
RACE_SKIP ?= ^Test($(if $(RACE_SHORT),.*Exhaustive|)Chaos|LargeAcrossNodes|ManyAgentsAreListed|OneKeyTenThousandTimes|TenBudgets|ShortMinorityStandsAside|GrowthDoublesCapacity|GrownClusterAvoidsFullShards|LargestCluster|Headroom|SmallTasksAndArchive|BacklogWithStepsDrains|SiteSimulation|EveryListIsCountedBeforeItIsDecoded|Model|Conformance|TypeScript.*|Python.*|.*InABrowser)$$
RACE_PACKAGES = ./ledger/... ./raftstore/... ./sched/... ./gossip/... ./node/... ./cmd/quorate/internal/crew/...
RACE          = CGO_ENABLED=1 $(GOTEST) $(TOOLS) -race -timeout 60m -parallel 4 -skip '$(RACE_SKIP)'
VIRTUAL_TIME  = $(GO) list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' $(RACE_PACKAGES) | awk '/testing\/synctest|\/nodetest( |\])/ {print $$1}'
race: race-virtual race-real

race-list:
	@$(GO) list $(RACE_PACKAGES) | sed "s|^$$($(GO) list -m)|.|"

# The race detector crashes if two threads fire timers of one synctest bubble at once
# (golang/go#78156), so packages with virtual-time tests run on one thread. It still
# finds their data races, because it compares happens-before relations.
race-virtual:
	@packages=$$($(VIRTUAL_TIME)); [ -z "$$packages" ] || $(RACE) -cpu 1 $$packages

race-real:
	@packages=$$($(GO) list $(RACE_PACKAGES) | grep -vxF "$$($(VIRTUAL_TIME))"); [ -z "$$packages" ] || $(RACE) -p 2 $$packages

lint:
	@unformatted=$$(gofmt -l $$(git ls-files '*.go' | grep -v /testdata/)); \
	if [ -n "$$unformatted" ]; then echo "gofmt would change:"; echo "$$unformatted"; exit 1; fi
	GOGC=300 $(GO) vet ./...
	GOGC=300 $(GO) run $(STATICCHECK) ./...

# Source checks: import graph, ledger purity, size limits and banned words.
tidy:
	$(GO) test -count=1 -vet=off ./chaos/checks/...

# Regenerates the pages of docs/reference that are marked DO NOT EDIT.
reference:
	$(TEST) -count=1 -run '^TestReference' ./cmd/quorate ./node/internal/admin/health ./node/internal/policy/clustertest ./node/internal/problem ./node/internal/server/catalog ./node/internal/server/mcp -args -golden

# Compares the API and the golden lists with the release commits.
apidiff:
	$(TEST) -count=1 ./chaos/released
	cd chaos/checks/apicheck && QUORATE_TEST_HISTORY=1 $(GO) test -vet=all -count=1 .

# Runs for about 30 seconds. LIMIT=20 checks 20 packages of any size, and LIMIT=0 checks 72 in up to two minutes.
demo: build
	bin/quorate chaos demo $(if $(LIMIT),--limit $(LIMIT),--quick) $(ARGS)

# Three scripted coding agents share one repository. Needs git, but no model.
demo-agents: build
	bin/quorate chaos agents $(ARGS)

bench: build
	bin/quorate bench lifecycle $(ARGS)

# Compares Quorate with other systems over three interleaved rounds and prints a
# table or JSON. The first build of the bench/peers module takes a few minutes.
# bin/bench-peers -compare OLD.json NEW.json separates real changes from noise.
# WORKLOAD: lifecycle, fleet (one-slot agents), embedded (load and leader in one process),
# raftstore, sched, or baseline (another build; add ARGS="-baseline PATH").
# durable-keyed compares messages to keys with Restate's virtual objects.
# durable, durable-replicated and durable-waiting compare steps with DBOS and Restate;
# they need Node.js 24, PostgreSQL and the npm registry.
# sdk compares the TypeScript and Python SDKs with BullMQ and Celery over five rounds;
# it needs Node.js 24, redis-server, the npm registry, and micromamba or pip.
# sites and sites-bytes compare a link with a NATS leaf node; sites-bytes needs DURATION=220s.
# DURATION: measured period per metric and round; use 30s for sustained load.
# Peers that are not installed, such as redis-server, are skipped with a notice.
#   make bench-peers WORKLOAD=raftstore PEERS=dragonboat,etcd JSON=1 DURATION=30s
WORKLOAD ?= lifecycle
PEERS    ?=
JSON     ?=
DURATION ?= 10s
bench-peers: build
	@$(if $(findstring durable,$(WORKLOAD)),bench/install-drivers.sh durable >&2)
	@$(if $(findstring sdk,$(WORKLOAD)),bench/install-drivers.sh sdk >&2 && bench/sdk/install-celery.sh >&2)
	@cd bench/peers && $(GO) build -mod=mod $(VCS) -o ../../bin/bench-peers .
	@bin/bench-peers -workload '$(WORKLOAD)' -peers '$(PEERS)' -duration '$(DURATION)' $(if $(JSON),-json) $(if $(findstring sdk,$(WORKLOAD)),-rounds 5) $(ARGS)

# Checks that bench/peers compiles against this module, which takes about a minute
# with a cold build cache. check-peers also runs its tests.
vet-peers:
	cd bench/peers && $(GO) vet -mod=mod ./...

check-peers: vet-peers
	cd bench/peers && $(GO) test -mod=mod ./...

chaos: build
	bin/quorate chaos run $(ARGS)

# Thousands of simulated clusters: make sim SEEDS=10000 SEED=1
SEEDS ?= 2000
SEED  ?= 1
sim: build
	bin/quorate chaos sim --seeds $(SEEDS) --seed $(SEED)

# Real nodes in virtual time, with all features, faults and operations: make sim-cluster SEEDS=200 SEED=1 JOBS=2
# The logs of failed seeds stay in bin/sim-cluster. ARGS="-operations kill,backup" selects the operations.
sim-cluster: SEEDS = 8
sim-cluster:
	$(GO) test $(TOOLS) -vet=off -c -o bin/nodetest.test ./node/internal/nodetest
	node/internal/nodetest/simulate.sh bin/nodetest.test bin/sim-cluster $(SEED) $(SEEDS) $(ARGS)

# Runs every fuzz target for FUZZTIME (an input count, or a duration such as 5m).
# `make test` runs only the seed corpora.
FUZZTIME ?= 50000x
fuzz:
	@set -e; for pkg in $$($(GO) list ./...); do \
		for target in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz' || true); do \
			echo "== $$pkg $$target"; \
			$(GO) test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) $$pkg; \
		done; \
	done

clean:
	rm -rf bin dist
