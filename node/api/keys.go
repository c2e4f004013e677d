package api

import "time"

// Stages of a new cluster key.
const (
	KeySpread = "spread" // the members get it
	KeyUse    = "use"    // the members begin to sign with it
	KeyDone   = "done"   // no other is good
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

// Invitation lets the host of an admitted node in, once.
type Invitation struct {
	NodeID    string    `json:"node_id"`
	Token     string    `json:"token" doc:"For quorate node join, in this answer and never again"`
	ExpiresAt time.Time `json:"expires_at"`
}

// Enrolment is what a new node needs of its cluster.
type Enrolment struct {
	Cluster    string   `json:"cluster"`
	NodeID     string   `json:"node_id"`
	ClusterKey string   `json:"cluster_key" doc:"The content of the file cluster.key"`
	Join       []string `json:"join" doc:"Gossip addresses of members"`
}

// KeyRotation is how far a new cluster key is.
type KeyRotation struct {
	Authority string   `json:"authority" doc:"The hash by which clients know the cluster then"`
	Before    string   `json:"before,omitempty" doc:"That of the key before"`
	Stage     string   `json:"stage" enum:"spread,use,done" doc:"done: the key before is good for nothing"`
	WaitsFor  []string `json:"waits_for,omitempty" doc:"Nodes that have not followed"`
}
