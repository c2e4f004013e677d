// Package a2a serves the Agent2Agent (A2A) protocol 1.0 over JSON-RPC.
//
// The server presents the cluster as a single agent whose skills are the capabilities of its
// fleets. An A2A task is a cluster task. The server is stateless, so any node can serve requests
// for any task. Each method declares the operations that it uses, and the caller must be authorized
// for all of them. Messages are deduplicated by ID: a resent message returns the same task.
//
// docs/reference/a2a-mapping.md has the behaviour of each method.
//
// # Tests
//
//   - A plain A2A message starts a task. Tasks and push notifications survive a node failure. Run
//     "go test -tags integration ./node/internal/server/clustertest -run 'Skill|A2ATask|PushNotifications'".
package a2a
