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
package backlog
