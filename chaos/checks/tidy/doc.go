// Package tidy contains only tests, which lint every Go file of the main module. They check that:
//   - imports follow the designed dependency graph;
//   - package ledger is deterministic (no clock, randomness, I/O, lock, goroutine, channel or
//     float), and neither of its state machines imports the other;
//   - libraries do not exit the process or handle signals;
//   - logs use consistent layer and error attributes, and CLI output is escaped;
//   - API errors come from the error catalogue;
//   - files, functions and the pages of the guide stay within size limits;
//   - the methods of Agents and Router, and the types that embed Router, stay within the counts in
//     testdata/structure.txt;
//   - a slim build links none of the dependencies that it omits;
//   - there are no debt markers, machine paths, unexplained skips or vague names.
//
// One rule applies only to changed lines: the head of an if statement may not assign a value that its condition
// does not read. Its test needs git and the build tag integration. It compares the working tree, including untracked
// files, with the commit in CI_BASE, or else with the upstream branch, or else with the parent of the last commit.
// A statement that has only moved, even to another file, does not count as changed.
//
// testdata/ratchet.txt lists exceptions to the size limits. An exception may only shrink, and must
// be removed once it fits.
//
// To prove that the rules detect violations, the tests also run them on testdata/planted, a small
// tree that breaks all of them.
//
// # Stages of the gate
//
// These rules are part of the first stage of .ci/run. The stages are:
//
//   - lint: "make lint tidy": gofmt, vet, staticcheck and the source rules; ESLint, tsc, Ruff and mypy. A full run
//     adds: "make check-platforms vet-peers": type checks of other platforms and bench/peers.
//   - compat: "make apidiff".
//   - quick: "make test".
//   - tour: The commands and output of docs/layers.md.
//   - volume: "make test-volume", the tests with many seeds, cases, tasks or bytes, and six seeds of "make sim-cluster".
//     A full run has 100 new seeds instead.
//   - e2e: "make e2e-short", "make kills KILLS=10", and the released SDKs if an SDK changed. A full run adds:
//     "make e2e", and 100 kills.
//   - stress: "make stress" on the tests that were added or changed.
//   - race: The race detector on sched, raftstore, gossip, node/client and the changed packages, if there are at most
//     six. A full run adds: "make race".
//   - interop*: Standard tools, the OpenAPI linter, the MCP conformance suite, the A2A SDK and the agent frameworks.
//   - tutorials*: The tutorials.
//   - slim*: "make test-slim": a slim node, alone and beside a full one, and its size limit.
//   - kubernetes*: The manifest, against an API server and in network namespaces.
//   - release: Nothing. A full run adds: Packages, "make smoke-cross", the demo and a short benchmark.
//
// The gate runs a stage marked * only if its files have changed: since the commit in CI_BASE, or else since the
// upstream branch, or else in the last commit. Uncommitted changes always count.
//
// # Other checks
//
//   - "make e2e": Tests real processes in real time: SIGKILL, disk faults, upgrades, the CLI, the SDKs and the
//     console. A test skips itself if Node.js, Python, Chromium, curl or jq is missing.
//   - "make e2e-short": Omits the benchmarks' tests, Chromium, the released SDKs and upgrades from all but the latest
//     release.
//   - "make stress": Repeats tests with new seeds. Package stress lists its options.
//   - "make reference": Regenerates the generated pages of docs/reference.
//   - "make kills": Kills SDK workers and nodes 100 times. No saved step, payment or scheduled time may repeat. Needs
//     Python and the TypeScript SDK's "npm ci".
//   - "make sim SEEDS=10000": Simulates clusters with every kind of fault. A failing seed prints its replay command.
//   - make chaos ARGS="--seed 42 --duration 5m": Runs a longer chaos test.
//   - "make fuzz": Runs every fuzz target briefly.
//   - "make bench", "make bench-peers": Runs the benchmarks.
//   - "make release", "make package": Builds static binaries or Debian packages in dist/. PLATFORMS=linux/arm selects
//     platforms for release.
//   - "make test-cross": Runs the sched and ledger tests and "make smoke-cross", a three-node test, for arm and arm64
//     under qemu-user.
//   - "make demo-agents": Runs three scripted coding agents, and searches all files, logs and records for a leaked
//     API key.
//   - "go test ./node/internal/server/e2etest -run Browser -shots DIR": Drives the console in Chromium and saves screenshots. After
//     "npm ci --prefix node/internal/server/console/check", it also checks accessibility.
//
// # Released SDKs and size limits
//
// "make e2e" includes TestReleasedSuites, which runs each release's SDK tests against the current SDKs, and
// TestThresholds, which crosses the documented size limits with the real binary. The gate runs only the latest
// release's SDK tests, and only if an SDK has changed.
//
// # Checking that the tests catch bugs
//
// Choose one-line bugs before reading the tests, plant them with "go test -c -overlay", and switch each on by an
// environment variable.
package tidy
