package fleet

import (
	"context"
	"encoding/json"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// A restored cluster has the schedules, destinations and secrets of its source, and would act on them at once. The
// cluster pause prevents that. It covers every task like any other pause, and these services also stop for it:
//
//   - schedules, task timers (deadlines, delays, sleeps and waits) and task retention
//   - webhooks, push notifications, remote agents and the reading of their cards
//   - proxied calls, the polling of their usage, and span export
//   - scheduled backups and audit archiving, whose directories the source may share
//
// Single sign-on still calls its issuer, so that operators can sign in.
//
// Only a restore creates the pause, in the log entry that gives the control shard its new cluster ID. There is thus no
// work in progress to interrupt. A task shard can start before the node has applied that entry, so the cluster counts
// as paused until then.

// ClusterPauseID identifies the cluster pause. The names of other pauses without a fleet contain a colon.
var ClusterPauseID = control.ResourceID{Kind: PauseKind, Name: "cluster"}

var clusterPause = api.Pause{Cluster: true, PausedBy: "restore --paused", Reason: "no task, schedule, timer or outbound call runs until quorate resume"}

// PauseCluster returns the command that stores the cluster pause.
func PauseCluster() (*control.ResourcePut, error) {
	value, err := json.Marshal(clusterPause)
	return &control.ResourcePut{ResourceID: ClusterPauseID, Expect: control.AnyRevision, JSON: value, By: "restore"}, err
}

// ClusterPaused reports whether the cluster is or may be paused, according to the local replicas.
func ClusterPaused(r *route.Router) bool {
	stored, known := readClusterPause(r)
	return stored || !known
}

// CheckClusterPaused returns an error if the cluster is paused.
func CheckClusterPaused(ctx context.Context, r *route.Router) error {
	return r.CheckControl(ctx, func() error {
		if ClusterPaused(r) {
			return problem.Paused.Errorf("%s", clusterPause.Describe())
		}
		return nil
	})
}

// readClusterPause returns false for known while the local control replica lacks the entry of a restore.
func readClusterPause(r *route.Router) (stored, known bool) {
	initialized := false
	r.Control.View(func(c *control.Control) {
		stored = c.Resource(ClusterPauseID) != nil
		initialized = c.Cluster().Name != ""
		known = c.Cluster().ID == r.ID.ClusterID
	})
	if initialized {
		return stored, known
	}
	restored := false
	for _, replica := range *r.Replicas.Of.Load() {
		replica.Machine.View(func(t *task.Tasks) { restored = restored || t.LostUntilMillis() != 0 })
	}
	return stored, !restored
}

// AwaitRestore waits until [Service.PauseOf] and its watchers reflect the cluster's latest restore, if there was one.
// It returns false if the node stops first.
func (s *Service) AwaitRestore() bool {
	for {
		if stored, known := readClusterPause(s.r); known && stored == s.clusterPauseIndexed.Load() {
			return true
		}
		if !s.r.Pause(s.r.Ctx, nil) {
			return false
		}
	}
}
