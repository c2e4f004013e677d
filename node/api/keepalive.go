package api

import "time"

// Keepalive shows that the process behind a session is not frozen, which its open connection does not.
type Keepalive struct {
	AgentID  string `json:"agent_id"`
	Draining bool   `json:"draining,omitempty" doc:"The worker is stopping, and takes no more tasks"`
}

// KeepaliveInterval is how often a worker sends a [Keepalive].
const KeepaliveInterval = 5 * time.Second

// Headers of the request that opens a session.
const (
	// KeepalivesHeader is "true" if the client sends keepalives. Without them, its agent then becomes unresponsive.
	KeepalivesHeader = "X-Quorate-Keepalives"
	// ProcessHeader is a random ID that a process repeats in each of its sessions. It tells a reconnection from a restart,
	// so the late close of an earlier connection ends no lease.
	ProcessHeader = "X-Quorate-Process"
	// SourcePortHeader is the local TCP port of the client's connection. If the node sees another, there is a proxy
	// in between, and the agent gets more time to reconnect.
	SourcePortHeader = "X-Quorate-Source-Port"
)
