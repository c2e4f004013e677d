package api

// Layers is the Agent OSI Model, annotated with a cluster's status.
type Layers struct {
	Model  string  `json:"model"`
	Source string  `json:"source" doc:"Publisher and licence of the model"`
	NodeID string  `json:"node_id" doc:"Node that ran the checks"`
	Layers []Layer `json:"layers" doc:"Lowest layer first"`
}

// Layer is one layer of the model and its status in this cluster.
type Layer struct {
	Layer     int           `json:"layer"`
	Name      string        `json:"name"`
	Question  string        `json:"question"`
	Provides  []string      `json:"provides" doc:"Features that the cluster provides in this layer"`
	DependsOn []int         `json:"depends_on" doc:"Layers that this layer depends on"`
	Status    string        `json:"status" enum:"ok,warn,fail" doc:"Worst status among the layer's checks"`
	Checks    []DoctorCheck `json:"checks,omitempty"`
}

// LayerDependencies lists the dependencies between layers.
type LayerDependencies struct {
	Dependencies []LayerDependency `json:"dependencies"`
}

// LayerDependency lists the dependencies of one layer.
type LayerDependency struct {
	Layer     int    `json:"layer"`
	Name      string `json:"name"`
	DependsOn []int  `json:"depends_on"`
}

// LayerTable returns the layers and Quorate's features in each, without cluster status.
func LayerTable() []Layer {
	table := []Layer{
		{Name: "execution", Question: "What runs the agent?", Provides: []string{"any command as an agent", "blueprints", "sessions of coding agents"}},
		{Name: "communication", Question: "How do agents talk?", Provides: []string{"HTTP", "streams", "MCP", "A2A", "messages", "webhooks", "credentials", "budgets"}},
		{Name: "discovery", Question: "How do agents find each other?", Provides: []string{"capabilities", "registry", "identities", "measured trust"}},
		{Name: "session", Question: "How does an agent continue?", Provides: []string{"task checkpoints", "handoffs"}},
		{Name: "coordination", Question: "How do agents work together?", Provides: []string{"queue", "matching", "stealing", "leases", "priorities", "reservations", "fleet leaders"}},
		{Name: "verification", Question: "Does this work?", Provides: []string{"quality gates", "agent tests", "certificates", "pitfalls"}},
		{Name: "governance", Question: "Is this safe?", Provides: []string{"approvals", "verify and rollback", "guarantee levels", "rule packs", "audit log"}},
	}
	for i := range table {
		x := &table[i]
		x.Layer, x.Status, x.DependsOn = i+1, "ok", []int{}
		if i > 0 {
			x.DependsOn = []int{i}
		}
	}
	return table
}
