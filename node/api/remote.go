package api

// NewRemoteAgent is a request to register a remote agent that receives tasks over A2A.
type NewRemoteAgent struct {
	URL      string   `json:"url" doc:"URL of the agent card, or of the host that serves it"`
	AgentID  string   `json:"agent_id,omitempty" doc:"Agent ID in this cluster; defaults to the host name"`
	FleetID  string   `json:"fleet_id,omitempty"`
	Can      []string `json:"can,omitempty" doc:"Capabilities as action:target; defaults to the card's skills, each for any target"`
	MaxTasks int      `json:"max_concurrent_tasks,omitempty" doc:"Default 8"`
	Token    string   `json:"token,omitempty" doc:"Token for authenticating to the agent; never returned"`
	Header   string   `json:"header,omitempty" doc:"Header that carries the token, with @- as its placeholder; defaults to the card's scheme, then to Authorization: Bearer @-"`
	By       string   `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`

	Dedicated bool `json:"dedicated,omitempty" doc:"Give the agent only its fleet's tasks. Always true if the fleet is closed or the token has a fleet"`
}

// RemoteAgent is a registered remote A2A agent.
type RemoteAgent struct {
	AgentID string   `json:"agent_id"`
	URL     string   `json:"url" doc:"The agent's A2A endpoint"`
	Can     []string `json:"can"`
	Sealed  bool     `json:"token_sealed" doc:"True if the token is encrypted with the cluster key; a cluster without a key stores it in plain text"`
}
