package api

import "time"

// Stages of a cluster key rotation.
const (
	KeySpread = "spread" // members are fetching the new key
	KeyUse    = "use"    // members are switching to the new key
	KeyDone   = "done"   // only the new key is valid
)

// Authentication modes of a node's API.
const (
	AuthNone        = "none"
	AuthCertificate = "certificate"
	AuthToken       = "token"
)

// NextClusterKey is the request to rotate to a key that the operator has saved.
type NextClusterKey struct {
	ClusterKey string `json:"cluster_key" doc:"The line that quorate keygen prints"`
}

// Invitation is a single-use token that lets an admitted node join.
type Invitation struct {
	NodeID    string    `json:"node_id"`
	Token     string    `json:"token" doc:"Token for quorate node join; returned only once"`
	ExpiresAt time.Time `json:"expires_at"`
}

// Enrolment holds the configuration that a new node needs to join.
type Enrolment struct {
	Cluster    string   `json:"cluster"`
	NodeID     string   `json:"node_id"`
	ClusterKey string   `json:"cluster_key" doc:"The content of the file cluster.key"`
	Join       []string `json:"join" doc:"Gossip addresses of members"`
}

// KeyRotation is the status of a cluster key rotation.
type KeyRotation struct {
	Authority string   `json:"authority" doc:"CA fingerprint of the new key"`
	Before    string   `json:"before,omitempty" doc:"CA fingerprint of the previous key"`
	Stage     string   `json:"stage" enum:"spread,use,done" doc:"In stage done, the previous key is no longer valid"`
	WaitsFor  []string `json:"waits_for,omitempty" doc:"Nodes that have not completed the current stage"`
}
