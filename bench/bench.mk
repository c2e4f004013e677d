# Benchmarks. The top-level Makefile includes this file.

.PHONY: bench bench-peers bench-chart vet-peers check-peers

bench: build
	bin/quorate bench lifecycle $(ARGS)

# Compares Quorate with other systems over three interleaved rounds and prints a
# table or JSON. The first build of the bench/peers module takes a few minutes.
# bin/bench-peers -compare OLD.json NEW.json separates real changes from noise.
# WORKLOAD: lifecycle, fleet (one-slot agents), embedded (load and leader in one process),
# raftstore, sched, or baseline (another build; add ARGS="-baseline PATH").
# durable-keyed compares messages to keys with Restate's virtual objects.
# durable, durable-replicated and durable-waiting compare steps with DBOS and Restate;
# they need Node.js 26, PostgreSQL and the npm registry.
# sdk compares the TypeScript and Python SDKs with BullMQ and Celery over five rounds;
# it needs Node.js 26, redis-server, the npm registry, and micromamba or pip.
# sites and sites-bytes compare a link with a NATS leaf node; sites-bytes needs DURATION=220s.
# shell compares quorate batch with GNU parallel and xargs -P; it ignores DURATION.
# DURATION: measured period per metric and round; use 30s for sustained load.
# Peers that are not installed, such as redis-server, are skipped with a notice.
#   make bench-peers WORKLOAD=raftstore PEERS=dragonboat JSON=1 DURATION=30s
WORKLOAD ?= lifecycle
PEERS    ?=
JSON     ?=
DURATION ?= 10s
bench-peers: build
	@$(if $(findstring durable,$(WORKLOAD)),bench/install-drivers.sh durable >&2)
	@$(if $(findstring sdk,$(WORKLOAD)),bench/install-drivers.sh sdk >&2 && bench/sdk/install-celery.sh >&2)
	@cd bench/peers && $(GO) build -mod=mod $(VCS) -o ../../bin/bench-peers .
	@bin/bench-peers -workload '$(WORKLOAD)' -peers '$(PEERS)' -duration '$(DURATION)' $(if $(JSON),-json) $(if $(findstring sdk,$(WORKLOAD)),-rounds 5) $(ARGS)

# Redraws the chart and the first table of docs/understand/benchmarks.md from the output of bench/report.sh.
# To publish a run, copy its files to bench/published and update the page's other figures.
RESULTS ?= bench/published
bench-chart:
	$(GO) run $(VCS) ./bench/internal/chart docs/understand/benchmarks.md '$(RESULTS)'/peers-*.jsonl

# Checks that bench/peers compiles against this module, which takes about a minute
# with a cold build cache. check-peers also runs its tests.
vet-peers:
	cd bench/peers && $(GO) vet -mod=mod ./...

check-peers: vet-peers
	cd bench/peers && $(GO) test -mod=mod ./...
