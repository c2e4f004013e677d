// Package proc runs the crew's child processes: agents, tests and setup commands.
//
// A child has its own session and no terminal, so a password prompt fails instead of waiting. No
// process that it started outlives [Run], because the next task reuses the worktree. If the runner
// is killed, a guard shell kills them ([execagent.Guard]).
//
// Agents start their shell tools in other process groups and sessions. On Linux those are found by
// an environment variable that they inherit (strays_linux.go). Other Unix systems kill only the
// child's process group. Windows is not supported.
//
// A child is stopped with SIGTERM, and SIGKILL 5 seconds later. The inherited variable is named
// QUORATE_PROC_*, and a daemon that clears its environment escapes.
package proc
