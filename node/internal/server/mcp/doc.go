// Package mcp is the Model Context Protocol server. It exposes about a dozen tools and a few
// resources on top of the operations in package ops.
//
// Each tool lists the operations that it uses, and a caller needs the roles for all of them. The
// server is stateless: clients send back a lease or an ID with each call, so any node can continue
// work that another node started. Every call finishes within the clients' timeout.
//
// MCP agents send no heartbeats while they work, so each call extends the lease by 15 minutes.
//
// # Tests
//
//   - MCP tools and the MCP tasks extension work. Run "go test ./node/internal/server/clustertest -run TestMCP".
//   - claim_task returns offers first through any node, and no session task of another repository. Run
//     "go test ./node/internal/server/clustertest -run TestClaim".
package mcp
