package api

import "time"

// Token roles. Roles are additive, and each includes read access.
const (
	RoleViewer    = "viewer"    // read-only access
	RoleSubmitter = "submitter" // submits and cancels tasks
	RoleAgent     = "agent"     // performs and submits tasks
	RoleApprover  = "approver"  // approves, rejects and resolves tasks
	RoleAuditor   = "auditor"   // reads the audit log
	RoleAdmin     = "admin"     // full access
)

// NewToken is a request to create a token.
type NewToken struct {
	Name       string   `json:"name" doc:"Name that the audit log records for the token's holder; tokens with the same name count as one person"`
	Roles      []string `json:"roles" enum:"viewer,submitter,agent,approver,auditor,admin"`
	FleetID    string   `json:"fleet_id,omitempty" doc:"Restricts the token, and the agents that it registers, to this fleet"`
	Agents     []string `json:"agents,omitempty" doc:"IDs of the agents that the token may act as, which may contain * wildcards; default all agents"`
	TTLSeconds int64    `json:"ttl_seconds,omitempty" doc:"Lifetime of the token; by default it does not expire"`
	By         string   `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
}

// Token describes an API token.
type Token struct {
	ID        string     `json:"id" doc:"Public identifier, used to revoke the token"`
	Token     string     `json:"token,omitempty" doc:"The secret token; returned only on creation"`
	Name      string     `json:"name"`
	Roles     []string   `json:"roles"`
	FleetID   string     `json:"fleet_id,omitempty"`
	Agents    []string   `json:"agents,omitempty"`
	CreatedBy string     `json:"created_by,omitempty"`
	CreatedAt time.Time  `json:"created_at"`
	ExpiresAt *time.Time `json:"expires_at,omitempty" doc:"Absent if the token does not expire"`
	LastUsed  *time.Time `json:"last_used_at,omitempty" doc:"Last use seen by the responding nodes since they started"`
}

// TokenList is the response to GET /v1/tokens.
type TokenList struct {
	Tokens []Token `json:"tokens"`
}
