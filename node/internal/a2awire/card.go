package a2awire

import (
	"crypto/sha256"
	"encoding/hex"
)

// CardPath is the HTTP path of an agent card.
const CardPath = "/.well-known/agent-card.json"

// Card is an A2A agent card, which lists an agent's skills and endpoints.
type Card struct {
	Name         string              `json:"name"`
	Description  string              `json:"description"`
	Version      string              `json:"version"`
	Interfaces   []Interface         `json:"supportedInterfaces"`
	Capabilities Capabilities        `json:"capabilities"`
	Schemes      map[string]Scheme   `json:"securitySchemes,omitempty"`
	Requirements []map[string]Scopes `json:"securityRequirements,omitempty"`
	In           []string            `json:"defaultInputModes"`
	Out          []string            `json:"defaultOutputModes"`
	Skills       []Skill             `json:"skills"`
}

// Interface is an endpoint and the protocol that it serves.
type Interface struct {
	URL     string `json:"url"`
	Binding string `json:"protocolBinding"`
	Version string `json:"protocolVersion"`
	Tenant  string `json:"tenant,omitempty"`
}

// Capabilities lists the optional features that an agent supports.
type Capabilities struct {
	Streaming bool `json:"streaming"`
	Push      bool `json:"pushNotifications"`
	Extended  bool `json:"extendedAgentCard"`
}

// Scheme is an authentication scheme.
type Scheme struct {
	HTTP struct {
		Scheme      string `json:"scheme"`
		Description string `json:"description,omitempty"`
	} `json:"httpAuthSecurityScheme,omitzero"`
	Key struct {
		Location string `json:"location"`
		Name     string `json:"name"`
	} `json:"apiKeySecurityScheme,omitzero"`
}

// Scopes maps the name of a security scheme to its required scopes.
type Scopes map[string]struct {
	List []string `json:"list"`
}

// Skill is a kind of task that an agent accepts.
type Skill struct {
	ID          string   `json:"id"`
	Name        string   `json:"name"`
	Description string   `json:"description"`
	Tags        []string `json:"tags"`
}

// ClusterHeader is sent with the card so that a cluster can recognize its own card at any address.
const ClusterHeader = "X-Quorate-Cluster"

// ClusterMark returns a hash that identifies a cluster without revealing its ID.
func ClusterMark(cluster [16]byte) string {
	sum := sha256.Sum256(append([]byte("agent card of "), cluster[:]...))
	return hex.EncodeToString(sum[:16])
}
