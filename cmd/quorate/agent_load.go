package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// loadTimeout limits the time for counting the tasks that agents hold.
const loadTimeout = 2 * time.Second

// agentMetadata is the part of a manifest's metadata that commands write and read.
type agentMetadata struct {
	Model string `json:"model,omitempty"`
	Slots int    `json:"slots,omitempty"`
}

// measureLoads sets the task count and the load of the agents that report neither, from the tasks that they hold.
func measureLoads(ctx context.Context, cl *client.Client, agents []api.Agent) error {
	silent := map[string]*api.Agent{}
	for i := range agents {
		if a := &agents[i]; a.Load == 0 && a.CurrentTasks == 0 {
			silent[a.AgentID] = a
		}
	}
	if len(silent) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	filter := api.TaskFilter{States: []string{"assigned", "running"}, Limit: api.MaxPage}
	for {
		page, err := cl.Tasks(ctx, filter)
		for i := range page.Tasks {
			if a := silent[page.Tasks[i].AgentID]; a != nil {
				a.CurrentTasks++
				a.Load = busyShare(a)
			}
		}
		if err != nil || page.NextCursor == "" {
			return err
		}
		filter.Cursor = page.NextCursor
	}
}

// busyShare returns the share of an agent's slots that are in use, or 0 if their number is unknown. An SDK states its
// slots as metadata and not as a limit, because a handler that waits keeps its task but frees its slot.
func busyShare(a *api.Agent) float64 {
	var metadata agentMetadata
	_ = json.Unmarshal(a.Metadata, &metadata) // metadata may have any shape
	slots := cmp.Or(a.MaxTasks, metadata.Slots)
	if slots <= 0 {
		return 0
	}
	return min(1, float64(a.CurrentTasks)/float64(slots))
}

// loadText formats an agent's load, or its number of tasks if the load is unknown.
func loadText(a *api.Agent) string {
	load := cmp.Or(a.Load, busyShare(a))
	if load == 0 && a.CurrentTasks > 0 {
		return fmt.Sprintf("%d/?", a.CurrentTasks)
	}
	return fmt.Sprintf("%.2f", load)
}
