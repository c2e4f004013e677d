// Package mcp is the Model Context Protocol server. It exposes about a dozen tools and a few
// resources on top of the operations in package ops.
//
// Each tool lists the operations that it uses, and a caller needs the roles for all of them. The
// server is stateless: clients send back a lease or an ID with each call, so any node can continue
// work that another node started. Every call finishes within the clients' timeout.
//
// MCP agents send no heartbeats while they work, so each call extends the lease by 15 minutes.
//
// # Outcomes and verifiers
//
// finish_task rejects a missing or unrecognized outcome. Its response's "next" tells the model what happens next,
// because quality gates and the retry policy still apply.
//
// A verifier in "verify" or "verify_by" makes a submitted task exactly_once. "verify" may omit the target.
//
// # Limits
//
//   - Queued tasks of the same capability that claim_task skips to reach a task_id: 256.
//
// # Reserving files
//
// reserve_files reserves files in the caller's working tree, so that agents in other trees are not blocked. The
// repository and the tree come from the coding agent's hook, or else from the directory in which "quorate local
// --mcp" runs.
//
// A path may be absolute if it is in that tree. "quorate local --mcp" resolves symbolic links; a client that
// connects over HTTP must name the target itself.
//
// Other clients pass "repo" and "tree". If the tree is unknown, the reservation covers every tree.
//
// # Claiming a task
//
// claim_task returns the first of these:
//
//  1. a handoff offered to the agent, which the call accepts;
//  2. a task that the agent was given but has not started, in case the response was lost;
//  3. a queued task. A coding agent gets unfinished work only from its own repository.
//
// With task_id, it returns only that task, provided that it is queued, offered to the agent or held by it. An
// unregistered agent or a coding agent's session needs no "can" for that.
//
// # The creator of a task
//
// The tasks of submit_task and declare_effect descend from the first of these:
//
//  1. the task of "lease";
//  2. the task of the runner that started the client;
//  3. the task that "me" holds, if that is an agent of the caller's token;
//  4. the task that the token's only agent holds.
//
// If there are several agents or tasks, none is chosen; see [tasks.WithPossibleCreators]. The same holds for the
// caller's current tasks if "lease" names none of them.
//
// # Tests
//
//   - MCP tools and the MCP tasks extension work. Run "go test ./node/internal/server/clustertest -run TestMCP".
//   - claim_task returns offers first through any node, and no session task of another repository. Run
//     "go test ./node/internal/server/clustertest -run TestClaim".
package mcp
