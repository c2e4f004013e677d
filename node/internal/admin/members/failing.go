package members

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// A membership change that keeps failing is reported, and is retried less often so that the other changes proceed.
const (
	failingAfter      = 10 * time.Second
	failingRetryEvery = 5 * time.Second
	failureKept       = time.Minute // without another attempt, the change is no longer needed
	maxFailuresShown  = 3
)

// failedChanges holds the changes whose last attempt failed. It is safe for concurrent use.
type failedChanges struct {
	mu        sync.Mutex
	byReplica map[replicaKey]failedChange
}

type failedChange struct {
	first, last time.Time
	text        string
}

func (f failedChange) persistent() bool { return f.last.Sub(f.first) >= failingAfter }

// add records a failure, and reports whether it differs from the previous one.
func (f *failedChanges) add(k replicaKey, text string, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byReplica == nil {
		f.byReplica = map[replicaKey]failedChange{}
	}
	previous := f.byReplica[k]
	if now.Sub(previous.last) > failureKept {
		previous = failedChange{first: now}
	}
	f.byReplica[k] = failedChange{previous.first, now, text}
	return text != previous.text
}

func (f *failedChanges) forget(matches func(replicaKey) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.byReplica, func(k replicaKey, _ failedChange) bool { return matches(k) })
}

// due reports whether a change of the replica may be attempted now.
func (f *failedChanges) due(k replicaKey, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	x := f.byReplica[k]
	return !x.persistent() || now.Sub(x.last) >= failingRetryEvery
}

// describe lists the changes that keep failing.
func (f *failedChanges) describe(now time.Time) (list []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, x := range f.byReplica {
		if x.persistent() && now.Sub(x.last) <= failureKept {
			list = append(list, fmt.Sprintf("%s (for %v)", x.text, now.Sub(x.first).Round(time.Second)))
		}
	}
	slices.Sort(list)
	return list
}

// noteFailure records a failed change, and reports whether that is news.
func (n *Members) noteFailure(shard uint32, kind raftstore.ChangeKind, id uint64, err error) bool {
	text := fmt.Sprintf("shard %d cannot %v %s: %v", shard, kind, n.NodeName(id), err)
	return n.failed.add(replicaKey{shard, id}, text, n.Cfg.Now())
}

// CheckChanges reports the membership changes that keep failing on the control shard's leader.
func (n *Members) CheckChanges(ctx context.Context, add route.AddCheck) {
	ctx, cancel := n.WithPeerTimeout(ctx, route.StatsTimeout)
	defer cancel()
	leader, _ := n.Leaders.Of(spec.ControlShard)
	a, err := onNode(ctx, n, leader, route.MethodNodes, nodesRequest{Verb: "local", NodeID: n.ID.NodeID}, n.nodesHere)
	if err != nil || len(a.Failing) == 0 { // other checks report a missing leader
		return
	}
	add(route.LayerCoordination, "membership changes", route.CheckWarn, "fix the cause, and the cluster retries by itself; or remove the node with quorate node remove ID",
		"%d failing: %s", len(a.Failing), strings.Join(a.Failing[:min(len(a.Failing), maxFailuresShown)], "; "))
}
