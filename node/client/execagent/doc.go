// Package execagent turns any command into an agent. The command reads the task as
// JSON from standard input and writes the result to standard output. Its exit code
// determines the outcome.
//
// An [Agent] uses [client.Client.WorkWith], which receives tasks, renews leases and
// fails over to another node. It runs the command in a new session for each task, up
// to Max at a time, and resends each outcome until it is acknowledged or rejected. On
// shutdown it stops taking tasks and waits up to Drain for running commands. It then
// stops the rest and releases their tasks without using an attempt. With a StateDir,
// unacknowledged outcomes survive a restart (spool.go).
//
// docs/reference/outcomes.md says when a command is killed because its lease was not renewed.
//
// # The command
//
// Standard input is the lease as one line of JSON, including task_id, epoch and input.
// The environment has QUORATE_TASK_ID, QUORATE_EPOCH (the fencing token; pass it to
// systems that the command modifies), QUORATE_ACTION, QUORATE_TARGET, QUORATE_ATTEMPT,
// QUORATE_IDEMPOTENCY_KEY, QUORATE_AGENT_ID, QUORATE_FLEET_ID, QUORATE_AFFINITY (empty without a key) and
// QUORATE_CUSTOMER (unchanged without a customer). An input that is a JSON string is also in
// QUORATE_TASK_INPUT, unless it contains NUL or exceeds [MaxInputEnvBytes].
// The agent's token is not added; for the
// credential proxy, pass the client's TaskKey through Config.Env. Standard output, up
// to MaxResultBytes, is the result; output that is not JSON becomes a JSON string. The
// last MaxStderrBytes of standard error become the error of a failed attempt.
// Larger output is stored as files of the task, and the result is a [LargeOutput]. For smaller
// output, the settlement has its difference from the result (output_patch.go). The
// task log gets the tail of both streams.
// With LastLine, only the last line of standard output is the result.
// The agent's token, also inside a task API key, becomes asterisks in everything that is stored (secrets.go).
//
//	exit 0                   the task is completed
//	exit 65 (EX_DATAERR)     the task failed permanently and is not retried
//	exit 69 (EX_UNAVAILABLE) an outage: without a retry policy, the task is retried for 30 minutes
//	exit 75 (EX_TEMPFAIL)    the attempt failed; the task's retry policy decides
//	any other                same as 75
//	a signal                 unknown: an exactly_once task is verified first
//
// An [Outcome] file or [ExitCodes] can report other outcomes: not done, unknown, outage or release.
//
// The session has no terminal, so a password prompt gets an error, or EOF if it reads
// standard input.
//
// If a task is cancelled, times out, is reassigned or exceeds Timeout, the command's process group
// gets SIGTERM. The other groups of its session get it once that group is empty, unless it had
// a handler, which may forward it. After Grace, the whole session gets SIGKILL (session_linux.go).
// If the lease cannot be renewed, the session is killed before it expires.
// When the command exits by itself, only the processes left
// in its process group are killed.
//
// If the agent itself is killed, a guard shell kills the session (guard.go).
// Without /bin/sh there is no guard, and Linux kills only the command itself. On other systems, such
// as macOS, all these signals reach only the command's process group. A process
// that creates its own session (setsid) survives, so it must not perform the
// task's effect. PID 1 inherits such processes and should call [ReapOrphans].
//
// # Steps
//
// A command calls [RunStep] (quorate step) to save the output of another command as a step of its
// task. It reaches the agent through a Unix socket, with a secret that is valid for this run only.
// The agent numbers repeated names and talks to the cluster, so the command needs no token.
//
// # Goroutines
//
//	name            owner    exits when
//	the client's    Run      Run returns
//	step server     Run      Run returns
//	spool sync      Run      Run returns
//	renewer         Perform  the command exits
//	waiter, copies  command  the process exits and its output pipes are closed
//
// # Tests
//
//   - A command and its child processes die when their wrapper is killed. Run
//     "go test ./node/client/execagent -run WrapperKilled".
package execagent
