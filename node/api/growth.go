package api

import (
	"fmt"
	"strings"
	"time"
)

// Growth is the cluster's setting for adding task shards.
type Growth struct {
	MaxTaskShards int `json:"max_task_shards" doc:"The cluster does not grow beyond this number of task shards; at most 64"`
}

// The stages of [GrowthStatus].
const (
	GrowthWaiting  = "waiting"
	GrowthCreating = "creating"
	GrowthFencing  = "fencing"
)

// GrowthStatus describes the number of task shards, and the progress of raising it.
type GrowthStatus struct {
	TaskShards    int       `json:"task_shards" doc:"Number of task shards in use"`
	MaxTaskShards int       `json:"max_task_shards"`
	Target        int       `json:"target,omitempty" doc:"Number of task shards after the growth that is due or in progress"`
	Stage         string    `json:"stage,omitempty" enum:"waiting,creating,fencing"`
	NotBefore     time.Time `json:"not_before,omitzero" doc:"When the members will have been stable for long enough"`
	WaitsFor      []string  `json:"waits_for,omitempty" doc:"Members that hold up the growth, because they are down, joining or leaving"`
}

// Describe returns a one-line summary.
func (g *GrowthStatus) Describe() string {
	text := fmt.Sprintf("task shards: %d of at most %d", g.TaskShards, g.MaxTaskShards)
	if g.TaskShards < g.MaxTaskShards && g.MaxTaskShards < 2*g.TaskShards {
		text += fmt.Sprintf("; the number only doubles, so growth needs a maximum of %d", 2*g.TaskShards)
	}
	switch g.Stage {
	case GrowthWaiting:
		text += fmt.Sprintf("; growing to %d after %s", g.Target, g.NotBefore.Format(time.RFC3339))
	case GrowthCreating:
		text += fmt.Sprintf("; growing to %d, step 1 of 2: creating the new shards", g.Target)
	case GrowthFencing:
		text += fmt.Sprintf("; growing to %d, step 2 of 2: redirecting new keys", g.Target)
	}
	if len(g.WaitsFor) > 0 {
		text += "; waiting for " + strings.Join(g.WaitsFor, ", ")
	}
	return text
}

// GrowthForecast lists the replicas that a new node will hold after the growth that it causes.
type GrowthForecast struct {
	TaskShards   int     `json:"task_shards" doc:"Number of task shards that the node will hold"`
	OfTaskShards int     `json:"of_task_shards" doc:"Number of task shards in the cluster"`
	AfterSeconds float64 `json:"after_seconds" doc:"How long the members must be stable first"`
}
