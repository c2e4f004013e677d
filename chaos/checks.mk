# Checks beyond the three tiers of tests. The top-level Makefile includes this file.

.PHONY: tidy apidiff stress race race-virtual race-real chaos sim sim-cluster sim-coverage mutants kills crew-agents fuzz
.PHONY: integration-list e2e-list race-list

# Source checks: import graph, ledger purity, size limits and banned words.
tidy:
	$(TEST) -tags integration -count=1 ./chaos/checks/...

# Compares the API and the golden lists with the release commits.
apidiff:
	$(TEST) -tags integration -count=1 ./chaos/released
	cd chaos/checks/apicheck && QUORATE_TEST_HISTORY=1 $(GO) test -vet=all -count=1 .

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

# The race detector, on the concurrency-critical packages. It needs a C compiler, and cannot see nodes that run as
# separate processes. RACE_SHORT=1 omits the slow tests.
RACE_PACKAGES = ./ledger/... ./raftstore/... ./sched/... ./gossip/... ./node/... ./cmd/quorate/internal/crew/...
RACE          = CGO_ENABLED=1 QUORATE_TEST_BINARY='$(CURDIR)/bin/quorate' $(TEST) $(ALL_TIERS) -race -timeout 60m -parallel 4 \
	$(if $(RACE_SHORT),-short) $(ARGS)
VIRTUAL_TIME  = $(GO) list $(ALL_TIERS) -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' $(RACE_PACKAGES) | awk '/testing\/synctest|\/nodetest( |\])/ {print $$1}'
race: race-virtual race-real

# The race detector crashes if two threads fire timers of one synctest bubble at once
# (golang/go#78156), so packages with virtual-time tests run on one thread. It still
# finds their data races, because it compares happens-before relations.
race-virtual: build
	@packages=$$($(VIRTUAL_TIME)); [ -z "$$packages" ] || $(RACE) -cpu 1 $$packages

race-real: build
	@packages=$$($(GO) list $(ALL_TIERS) $(RACE_PACKAGES) | grep -vxF "$$($(VIRTUAL_TIME))"); [ -z "$$packages" ] || $(RACE) -p 2 $$packages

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
	$(GO) test $(TOOLS) -vet=off -tags integration -c -o bin/nodetest.test ./node/internal/nodetest
	node/internal/nodetest/simulate.sh bin/nodetest.test bin/sim-cluster $(SEED) $(SEEDS) $(ARGS)

# Prints the statement coverage of the checks that `make mutants` uses, and the functions that they never run:
# make sim-coverage SEEDS=4 SEED=1
COVERED = ./ledger/task,./ledger/control,./raftstore/...,./node/internal/cluster/lease,./node/internal/work/agents,$\
	./node/internal/work/tasks,./node/internal/work/steps,./node/internal/work/schedule,./node/internal/work/sites,./node/internal/egress/budget
sim-coverage: SEEDS = 4
sim-coverage:
	$(GO) test $(TOOLS) -vet=off -tags integration -coverpkg $(COVERED) -c -o bin/coverage.test ./node/internal/nodetest
	@GO='$(GO)' node/internal/nodetest/coverage.sh bin/coverage.test bin/sim-coverage $(SEED) $(SEEDS)

# Plants small faults in the product, one at a time, and reports which chaos test finds each: make mutants RUN=lease-
mutants:
	@$(GO) run $(VCS) ./chaos/checks/mutants -run '$(value RUN)' -seed $(SEED) $(ARGS)

# Kills SDK workers and nodes under load. No saved step, payment or scheduled time may be repeated.
KILLS ?= 100
kills: build
	$(TEST) -tags e2e -count=1 -v -run '^TestKills$$' $(ARGS) ./chaos/e2e/applications -args -kills $(KILLS) -quorate '$(CURDIR)/bin/quorate'

# Runs the crew's scenario with the real Claude Code, Codex, Gemini CLI and opencode against a scripted
# model, in a loopback-only network namespace. `make e2e` runs it with stand-ins. Needs Linux, Node.js 26,
# git, unshare and ip. AGENTS names an npm project that has the agents, instead of the pinned versions.
AGENTS ?=
crew-agents: build
	$(if $(AGENTS),,chaos/e2e/backlog/install-agents.sh)
	$(TEST) -tags e2e -count=1 -v -exec '"$(CURDIR)/chaos/e2e/backlog/isolate.sh"' ./chaos/e2e/backlog $(ARGS) \
		-args -quorate '$(CURDIR)/bin/quorate' -agents '$(or $(abspath $(AGENTS)),$(CURDIR)/chaos/e2e/backlog/testdata/agents)'

# Runs every fuzz target for FUZZTIME (an input count, or a duration such as 5m).
# `make test` runs only the seed corpora.
FUZZTIME ?= 50000x
fuzz:
	@set -e; for pkg in $(call packages_with,^func Fuzz,$(ALL_TIERS)); do \
		for target in $$($(GO) test $(ALL_TIERS) -list '^Fuzz' $$pkg | grep '^Fuzz' || true); do \
			echo "== $$pkg $$target"; \
			$(GO) test $(ALL_TIERS) -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) $$pkg; \
		done; \
	done

# These targets print packages as ./PATH, so that .ci/run can divide them among its stages.
list_packages = $(GO) list $(ALL_TIERS) $(1) | sed "s|^$$($(GO) list -m)|.|"
integration-list:
	@$(call list_packages,$(INTEGRATION_PACKAGES))
e2e-list:
	@$(call list_packages,$(E2E_PACKAGES))
race-list:
	@$(call list_packages,$(RACE_PACKAGES))
