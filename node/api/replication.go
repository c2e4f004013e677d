package api

import "fmt"

// Replication is the cluster's replication setting.
type Replication struct {
	Factor int `json:"factor" doc:"Number of replicas of each shard: 3 or 5"`
}

// ReplicationStatus describes how well the shards are replicated.
type ReplicationStatus struct {
	Factor       int `json:"factor" doc:"Number of replicas that each shard should have"`
	Survives     int `json:"survives_failures" doc:"Number of nodes that may fail now, in any combination, without a shard losing its quorum"`
	MovingShards int `json:"moving_shards" doc:"Number of shards whose voters do not match their placement yet"`
}

// Describe returns a one-line summary for a cluster with the given number of shards.
func (r *ReplicationStatus) Describe(shards int) string {
	text := fmt.Sprintf("replication factor %d; the cluster survives %d simultaneous node failures", r.Factor, r.Survives)
	if r.Survives < 2 {
		text = fmt.Sprintf("replication factor %d; the cluster survives %s node failure", r.Factor, map[bool]string{true: "1", false: "no"}[r.Survives == 1])
	}
	if r.MovingShards > 0 {
		text += fmt.Sprintf("; replicas are moving, %d of %d shards are done", shards-r.MovingShards, shards)
	}
	return text
}

// NodeForecast lists the replicas that a node will hold once it and all other admitted nodes have joined.
type NodeForecast struct {
	TaskShards   int    `json:"task_shards" doc:"Number of task shards that the node will hold"`
	OfTaskShards int    `json:"of_task_shards" doc:"Number of task shards in the cluster"`
	ControlVoter bool   `json:"control_voter" doc:"True if the node will vote in the control shard; otherwise it holds a copy"`
	Factor       int    `json:"replication_factor"`
	Hint         string `json:"hint,omitempty" doc:"How to make use of a node that will hold no task shard"`

	Growth *GrowthForecast `json:"growth,omitempty" doc:"Set if the cluster will then add task shards"`
}
