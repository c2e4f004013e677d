package api

import (
	"encoding/json"
	"time"
)

// NewIdentity is a request to register an agent's public key.
type NewIdentity struct {
	AgentID   string          `json:"agent_id"`
	PublicKey string          `json:"public_key" doc:"Ed25519 key as 64 hexadecimal digits, with an optional ed25519: prefix"`
	ExpiresAt *time.Time      `json:"expires_at,omitempty"`
	Owner     json.RawMessage `json:"owner,omitempty" doc:"Any JSON, stored unchanged"`
}

// Identity is an agent's registered public key and its status.
type Identity struct {
	AgentID      string          `json:"agent_id"`
	PublicKey    string          `json:"public_key" doc:"64 hexadecimal digits"`
	Status       string          `json:"status" enum:"active,rotating,suspended,revoked" doc:"While rotating, the previous key is also valid"`
	OldKeyEnds   *time.Time      `json:"old_key_expires,omitempty"`
	Reason       string          `json:"reason,omitempty"`
	Owner        json.RawMessage `json:"owner,omitempty"`
	RegisteredAt time.Time       `json:"registered_at"`
	CreatedAt    time.Time       `json:"created_at" doc:"Same as registered_at"`
	ChangedAt    time.Time       `json:"updated_at,omitzero" doc:"Time of the last change to the key or status"`
	ExpiresAt    *time.Time      `json:"expires_at,omitempty" doc:"Absent if the identity does not expire"`
}

// SignedMessage is a request to verify an agent's signature.
type SignedMessage struct {
	AgentID   string          `json:"agent_id"`
	Message   json.RawMessage `json:"message" doc:"An object with agent_id, timestamp and payload"`
	Signature string          `json:"signature" doc:"Signature of message, serialized as ASCII JSON with sorted keys"`
}

// Verification is the result of verifying a [SignedMessage].
type Verification struct {
	Valid      bool      `json:"valid"`
	AgentID    string    `json:"agent_id"`
	Status     string    `json:"status,omitempty"`
	VerifiedAt time.Time `json:"verified_at"`
	Reason     string    `json:"reason,omitempty" enum:"signature_mismatch,unknown_agent,not_active,message_expired" doc:"Reason that the signature is invalid"`
}

// KeyChange is a request to rotate an agent's key.
type KeyChange struct {
	NewPublicKey string          `json:"new_public_key"`
	SignedBy     string          `json:"signed_by,omitempty" doc:"Signature of rotation_message by the old key; not required from an authenticated caller"`
	Message      json.RawMessage `json:"rotation_message,omitempty" doc:"agent_id, timestamp, payload{type: key_rotation, new_public_key}"`
	By           string          `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
}

// IdentityChange is a request to suspend, resume or revoke an identity.
type IdentityChange struct {
	Reason   string `json:"reason,omitempty"`
	SignedBy string `json:"signed_by,omitempty" doc:"Revoke only: the key's signature of {agent_id, timestamp, payload{type: revocation, reason}}, at most one minute old; not required from an authenticated caller"`
	By       string `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
}
