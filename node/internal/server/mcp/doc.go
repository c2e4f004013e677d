// Package mcp is the Model Context Protocol server. It exposes about a dozen tools and a few
// resources on top of the operations in package ops.
//
// Each tool lists the operations that it uses, and a caller needs the roles for all of them. The
// server is stateless: clients send back a lease or an ID with each call, so any node can continue
// work that another node started. Every call finishes within the clients' timeout.
//
// MCP agents send no heartbeats while they work, so each call extends the lease by 15 minutes.
//
// docs/develop/mcp.md has the rules of the tools.
//
// # Outcomes and verifiers
//
// finish_task rejects a missing or unrecognized outcome. Its response's "next" tells the model what happens next,
// because quality gates and the retry policy still apply.
//
// A verifier in "verify" or "verify_by" makes a submitted task exactly_once. "verify" may omit the target.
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
//   - MCP tools and the MCP tasks extension work. Run
//     "go test -tags integration ./node/internal/server/clustertest ./node/internal/nodetest/guarantees -run TestMCP".
//   - claim_task returns offers first through any node, and no session task of another repository. Run
//     "go test -tags integration ./node/internal/server/clustertest -run TestClaim".
package mcp
