package api

import "encoding/json"

// WorkHello opens an agent's work session.
type WorkHello struct {
	AgentID string
	// Manifest is registered first if it is new or has changed. Leave it empty if the agent is
	// already registered.
	Manifest json.RawMessage
	// Digest is the manifest digest from an earlier [WorkWelcome]. If it is set and differs from
	// the registered manifest's, the session is rejected.
	Digest string
	Resume string // resume token of the previous session
	Held   []Held // leases that the agent still holds
}

// WorkWelcome is the response to a [WorkHello].
type WorkWelcome struct {
	NodeID string
	Resume string   // token for the next session
	Digest string   // hex SHA-256 of the registered manifest
	Nodes  []string // API addresses of the members
}

// HeldClaim reports the start or progress of a held task in a session.
type HeldClaim struct {
	Held
	Start    bool
	Progress json.RawMessage
}

// Limits of a work session.
const (
	// MaxProgressBytes is the maximum size of a progress report.
	MaxProgressBytes = 4 << 10
	// MaxCredit limits an agent's unused credit. MaxHeld limits the leases that it can report when
	// it connects; each costs the node about 150 bytes.
	MaxCredit = 16 << 10
	MaxHeld   = 64 << 10
)
