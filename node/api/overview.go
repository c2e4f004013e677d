package api

// Overview summarizes a cluster's fleets for /llms.txt.
type Overview struct {
	Cluster string          `json:"cluster"`
	Nodes   []string        `json:"nodes" doc:"API addresses"`
	Fleets  []FleetOverview `json:"fleets" doc:"Sorted by number of agents, largest first"`
	More    int             `json:"more_fleets,omitempty" doc:"Number of fleets omitted"`
}

// FleetOverview summarizes a fleet's agents and capabilities.
type FleetOverview struct {
	FleetID      string   `json:"fleet_id"`
	Agents       int      `json:"agents" doc:"Number of healthy agents"`
	Capabilities []string `json:"capabilities" doc:"Sorted by number of agents, largest first"`
	More         int      `json:"more_capabilities,omitempty" doc:"Number of capabilities omitted"`
}
