package api

import (
	"encoding/json"
	"time"
)

// NewEntry is a request to register an agent's key and capabilities.
type NewEntry struct {
	AgentID      string          `json:"agent_id"`
	PublicKey    string          `json:"public_key" doc:"Ed25519 key as 64 hexadecimal digits, with an optional ed25519: prefix"`
	Capabilities []string        `json:"capabilities" doc:"Each is action:target, or a bare action for all targets"`
	Owner        json.RawMessage `json:"owner,omitempty" doc:"Any JSON, stored unchanged"`
	Signature    string          `json:"signature,omitempty" doc:"The key's signature of this body without the signature field, serialized as for /v1/identity/verify"`
}

// Entry is an agent's identity and capabilities in the registry.
type Entry struct {
	AgentID      string          `json:"agent_id"`
	PublicKey    string          `json:"public_key,omitempty" doc:"ed25519: followed by 64 hexadecimal digits; absent if the agent has no identity"`
	Status       string          `json:"status" enum:"active,rotating,suspended,revoked"`
	Reason       string          `json:"reason,omitempty" doc:"Reason for the status"`
	State        string          `json:"state,omitempty" doc:"Agent state, as in /v1/agents; absent if only the identity is registered"`
	Capabilities []string        `json:"capabilities" doc:"Declared capabilities"`
	Available    []string        `json:"available_capabilities" doc:"Capabilities for which the agent can currently receive tasks"`
	Authorised   []string        `json:"authorised_capabilities,omitempty" doc:"Capabilities that the agent is limited to; absent if there is no limit"`
	Owner        json.RawMessage `json:"owner,omitempty"`
	RegisteredAt time.Time       `json:"registered_at"`
	UpdatedAt    time.Time       `json:"updated_at"`
	OldKeyEnds   *time.Time      `json:"old_key_expires,omitempty"`
	Signed       bool            `json:"signature_valid,omitempty" doc:"In the response to a change, true if the request's signature was verified"`
}

// EntryFilter selects entries; zero fields match all.
type EntryFilter struct {
	Capability string `query:"capability"` // action:target
	Status     string `query:"status"`
	Limit      int    `query:"limit"`
	Cursor     string `query:"cursor"`
}

// EntryPage is one page of registry entries, sorted by agent ID.
type EntryPage struct {
	Agents     []Entry `json:"agents"`
	NextCursor string  `json:"next_cursor,omitempty"`
}

// CapabilityChange is a request to replace an agent's declared or authorised capabilities.
type CapabilityChange struct {
	Capabilities []string `json:"capabilities" doc:"Each is action:target, or a bare action for all targets"`
	Signature    string   `json:"signature,omitempty" doc:"The agent's signature of this body without the signature field"`
	By           string   `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
}
