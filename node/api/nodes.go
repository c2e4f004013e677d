package api

import "time"

// NotAdmitted is the state of a node that is trying to join but has not been admitted with POST
// /v1/nodes.
const NotAdmitted = "not_admitted"

// ClusterNode is a node's membership record in the control shard.
type ClusterNode struct {
	NodeID    string    `json:"node_id"`
	RaftID    string    `json:"raft_id,omitempty" doc:"Hexadecimal; empty until the node joins"`
	State     string    `json:"state" enum:"admitted,joining,member,draining,removing,away,maintenance,removed,not_admitted" doc:"away means that the node has been down long enough for its replicas to move to other nodes until it returns"`
	Since     time.Time `json:"since,omitzero" doc:"Time when the node entered this state"`
	Reachable bool      `json:"reachable"`
	PeerAddr  string    `json:"peer_addr"`
	APIAddr   string    `json:"api_addr"`
	Shards    []uint32  `json:"shards" doc:"Shards in which the node is placed as a voter"`
	Leads     int       `json:"should_lead" doc:"Number of shards that the node should lead"`
	Hosts     int       `json:"holds_replicas" doc:"Number of task shards that the node is currently a member of, according to their leaders; -1 if unknown"`

	WillHold *NodeForecast `json:"will_hold,omitempty" doc:"Only in the response to an admission"`
}

// NodeList is the response to GET /v1/nodes.
type NodeList struct {
	Nodes []ClusterNode `json:"nodes"`
}

// AddNode is a request to admit a node.
type AddNode struct {
	NodeID   string `json:"node_id"`
	PeerAddr string `json:"peer_addr,omitempty" doc:"Peer address that the node must use; empty allows any"`
	ReuseID  bool   `json:"reuse_id,omitempty" doc:"Accept the ID of a removed node. The new node needs an empty data directory"`
}

// JoinRequest is a node's request to become a member.
type JoinRequest struct {
	ClusterID  string `json:"cluster_id"`
	RaftID     string `json:"raft_id"`
	NodeID     string `json:"node_id"`
	PeerAddr   string `json:"peer_addr"`
	APIAddr    string `json:"api_addr"`
	GossipAddr string `json:"gossip_addr"`
	Version    string `json:"version,omitempty"`
}

// JoinMember identifies an existing member to a joining node.
type JoinMember struct {
	RaftID   string `json:"raft_id"`
	NodeID   string `json:"node_id"`
	PeerAddr string `json:"peer_addr"`
}

// JoinAnswer is the response to an accepted [JoinRequest].
type JoinAnswer struct {
	Members []JoinMember `json:"members"`
	Open    bool         `json:"open,omitempty" doc:"True if the cluster's API does not require tokens"`
}

// NodesHeader can be set on any request to discover the cluster's nodes. The response header of the
// same name lists their API addresses, separated by commas. A gateway forwards the member's list.
const NodesHeader = "X-Quorate-Nodes"

// NoNodes as a request's [NodesHeader] asks a node not to reveal the nodes' addresses, in
// responses or in a session's welcome. A proxy sets it if its callers cannot reach the nodes.
const NoNodes = "none"
