// Package backlog tests `quorate crew` from outside, with the binary, git and a secure three-node
// cluster. It contains only tests, which run on Linux.
//
// A scripted model drives the agents. By default they are stand-ins: the test binary under the names
// claude, codex, gemini and opencode, with the same streams and the Agent Client Protocol (ACP). With
// -agents DIR they are the real programs, which `make crew-agents` installs. The tests refuse to
// start those outside a loopback-only network namespace.
//
// The checks do not rely on the product's report. They read the git repository, the model's record of
// its calls, and /proc.
//
// # Tests
//
// "go test -tags e2e ./chaos/e2e/backlog" tests "quorate crew" from outside, on a secure three-node cluster, with stand-ins for
// the agents. After you change a driver or a hook, run "make crew-agents", which uses the real agents from npm.
// AGENTS=DIR selects an npm project with other versions, and ARGS=-keep keeps the logs.
//
// The model is scripted in both, and usage limits are simulated, so the tests say nothing about the quality of an
// agent's changes. The real agents run only in a loopback-only network namespace, with an empty environment, a
// scratch home directory and a fake key. They need Linux, Node.js 26, git, unshare and ip.
//
//   - TestTwentyTasks covers conflicts, failing tests, reviews, questions, budgets, usage limits, and kills of the
//     runner and the leader. Each task must be merged exactly once, or be reported with its reason and its work on a
//     branch. Every commit in the target's reflog must pass the tests, and the user's checkout must be unchanged.
//     Reported costs must equal the model's bill, or be marked as incomplete.
//   - With the real agents, the hook must refuse Claude Code's "git stash". The other agents' hooks are not checked.
//   - TestTwoHostsShareABacklog kills one of two runners just after its push. The other must not merge that task
//     again.
package backlog
