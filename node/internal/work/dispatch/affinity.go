package dispatch

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/sched"
)

// A task prefers the agent that last served its affinity key or, failing that, its parent. When the task becomes
// ready, the shard leader puts it into that agent's lane (lanes.go) instead of the shared queue. Every lease then
// passes through admitPreferred, which alone decides whether another agent may have the task yet, and who inherits
// the key.
//
// Tasks with one key can be in shards with different leaders, so each change of a key's owners is sent to all peers.

// parentLookup limits how long a child task is held back while the holder of its parent is looked up.
const parentLookup = time.Second

// keyOwners is the node's view of who served each affinity key.
type keyOwners struct {
	lease.KeyOwners
	served  lastServed
	mu      sync.Mutex
	changed map[lease.AffinityKey]struct{} // keys to send to the peers
}

// keyChange tells a peer the new owners of a key.
type keyChange struct {
	lease.AffinityKey
	Owners []string `json:"owners"`
}

// queuePreferring queues tasks of one shard and band that have a preference.
func (d *Dispatcher) queuePreferring(list []lease.Ready) {
	var sameShard, otherShard []lease.Ready // children that are queued in the background, by the shard of their parents
	behind := len(list) > 0 && d.childBatches.pending(childQueueOf(&list[0]))
	for _, r := range list {
		p := r.Prefer
		if p.Undo != nil {
			p.Undo()
		}
		owner, known := d.knownOwner(p)
		withParent := !p.Parent.IsZero() && p.Parent.Shard() == lease.HandleShard(r.Handle)
		switch {
		case withParent && (behind || !known):
			sameShard = append(sameShard, r)
			behind = true
		case !known:
			otherShard = append(otherShard, r)
		default:
			d.queueFor(r, owner)
		}
	}
	if len(sameShard) > 0 {
		d.queueChildrenInOrder(sameShard)
	}
	if len(otherShard) > 0 {
		d.router.Background(func() { d.queueChildren(otherShard, nil) })
	}
}

// knownOwner returns the agent that a task prefers, or "". known is false if the holder of its parent must be looked up.
func (d *Dispatcher) knownOwner(p *lease.Preference) (owner string, known bool) {
	if p.Key != "" && !p.Free {
		owner = d.firstAble(d.ownersOf(p.AffinityKey), p)
	}
	if owner != "" || p.Free || p.Parent.IsZero() {
		return owner, true
	}
	if holder := d.lastHolder(p.Parent); holder != "" {
		return d.firstAble([]string{holder}, p), true
	}
	return "", false
}

// namesAgent reports whether an affinity key names its owner. No other agent inherits such a key.
func namesAgent(key string) bool { return strings.HasPrefix(key, api.AgentAffinity) }

// ownersOf returns the agents that a key prefers, best first.
func (d *Dispatcher) ownersOf(key lease.AffinityKey) []string {
	if namesAgent(key.Key) {
		return []string{key.Key[len(api.AgentAffinity):]}
	}
	return d.keys.Of(key)
}

// firstAble returns the first of the agents that is healthy and may run a task, or "".
func (d *Dispatcher) firstAble(agents []string, p *lease.Preference) string {
	for _, agent := range agents {
		a, ok := d.directory.Local(agent)
		able := ok && a.State == control.AgentHealthy && slices.ContainsFunc(a.Capabilities, func(x control.CapabilitySpec) bool {
			return sched.Matches([]string{x.Action + ":" + x.Target}, p.Capability)
		})
		if able && d.eligibility.Excludes(p.Fleet, p.Capability, agent) == "" {
			return agent
		}
	}
	return ""
}

// healthy reports whether an agent is registered and available for work.
func (d *Dispatcher) healthy(agent string) bool {
	a, ok := d.directory.Local(agent)
	return ok && a.State == control.AgentHealthy
}

// lastHolder returns the holder of an open task in a shard that this node leads, or "".
func (d *Dispatcher) lastHolder(id ledger.TaskID) string {
	if table := d.router.LeaseTable(id.Shard()); table != nil {
		return table.LastHolder(id)
	}
	return ""
}

// queueChildren queues tasks whose parents may be suspended, finished or led by another node. It first waits for
// previous, unless that is nil.
func (d *Dispatcher) queueChildren(list []lease.Ready, previous <-chan struct{}) {
	ctx, cancel := d.router.WithPeerTimeout(d.router.Ctx, parentLookup)
	defer cancel()
	if previous != nil {
		select {
		case <-previous: // its lookups time out before these
		case <-d.router.Ctx.Done():
		}
	}
	holders := map[ledger.TaskID]string{}
	for _, r := range list {
		if owner, known := d.knownOwner(r.Prefer); known {
			d.queueFor(r, owner)
			continue
		}
		parent := r.Prefer.Parent
		holder, known := holders[parent]
		if shard := parent.Shard(); !known && shard != 0 && shard < d.router.Shards() && ctx.Err() == nil {
			holder, _ = route.QueryLeader(ctx, d.router, shard, route.MethodLastHolder, parent, d.lastHolderHere) // on error, prefer nobody
			holders[parent] = holder
		}
		d.queueFor(r, d.firstAble([]string{holder}, r.Prefer))
	}
}

// lastHolderHere returns the agent that holds or last held a task, or "".
func (d *Dispatcher) lastHolderHere(_ context.Context, id ledger.TaskID) (string, error) {
	if agent := d.lastHolder(id); agent != "" {
		return agent, nil
	}
	m := d.router.TaskShard(id.Shard())
	if m == nil {
		return "", problem.ErrNotLeader
	}
	t, _, err := m.Peek(id)
	return t.Agent, err
}

// admitPreferred returns the handles that an agent may lease, and puts the others into their owners' lanes.
func (d *Dispatcher) admitPreferred(table *lease.Table, hs []sched.Handle, agent string) []sched.Handle {
	if table.Preferring.Load() == 0 {
		return hs
	}
	return slices.DeleteFunc(hs, func(h sched.Handle) bool {
		id, p, ok := table.PreferenceOf(h)
		switch {
		case !ok:
		case d.passOn(table, h, &p, agent):
			return true
		case !d.takeOver(table, id, &p, agent):
			table.Requeue(h)
			return true
		case p.Owner != "" && !p.Free:
			table.TakenFromLane(id, agent)
			d.Counts.tookFromLane(p.Owner == agent)
		}
		return false
	})
}

// admitRecalled removes the tasks that still wait for their preferred agent from a request to move prefetched
// leases. They return to its lane.
func (d *Dispatcher) admitRecalled(table *lease.Table, q *lease.MoveRequest) {
	q.Tasks = slices.DeleteFunc(q.Tasks, func(g lease.WireGrant) bool {
		p, ok := table.TaskPreference(g.ID)
		return ok && !d.takeOver(table, g.ID, &p, q.To)
	})
}

// stillWaits reports whether a task is kept for its preferred agent, if it has one.
func (d *Dispatcher) stillWaits(p *lease.Preference) bool {
	return !p.Free && p.WaitMillis > 0 && d.router.LedgerMillis() < p.Until
}

// takeOver reports whether an agent may have a task now. If so, the agent becomes the owner of the task's key.
func (d *Dispatcher) takeOver(table *lease.Table, id ledger.TaskID, p *lease.Preference, agent string) bool {
	waits := d.stillWaits(p)
	if p.Key == "" {
		return !waits || p.Owner == "" || p.Owner == agent
	}
	for {
		old := d.ownersOf(p.AffinityKey)
		owner := d.firstAble(old, p)
		if waits && owner != agent && (owner != "" || p.Owner != "" && p.Owner != agent) {
			return false
		}
		if namesAgent(p.Key) {
			return true
		}
		d.keys.served.note(agent, p.AffinityKey, d.router.NowMillis())
		if owner == agent {
			return true
		}
		key, next := p.AffinityKey, lease.Inherit(old, agent, owner)
		if d.replaceOwners(key, old, next) {
			d.shareKey(key)
			table.OnRequeue(id, func() { // the agent did not serve the key after all
				if d.replaceOwners(key, next, old) {
					d.shareKey(key)
				}
			})
			return true
		}
	}
}

// replaceOwners changes the owners of a key if they still equal old, and moves its waiting tasks to the new lanes.
func (d *Dispatcher) replaceOwners(key lease.AffinityKey, old, next []string) bool {
	waiting, ok := d.keys.Replace(key, old, next)
	if len(waiting) > 0 {
		d.router.Background(func() { d.followKey(waiting) })
	}
	return ok
}

// followKey queues again the tasks that still wait for the former owner of their key. It first lets the new owner
// receive the task that it stole, or one of these tasks could overtake that one.
func (d *Dispatcher) followKey(waiting []sched.Handle) {
	route.Sleep(d.router.Ctx, laneGrace)
	for _, h := range waiting {
		if table := d.router.LeaseTable(lease.HandleShard(h)); table != nil {
			if _, p, ok := table.PreferenceOf(h); ok && d.stillWaits(&p) {
				table.Requeue(h)
			}
		}
	}
}

// FollowHandoffs makes the recipient of a handoff the owner of the task's key. It runs on every replica.
func (d *Dispatcher) FollowHandoffs(events []task.Event) {
	for i := range events {
		if e := &events[i]; e.Handoff != nil && e.Affinity != "" && e.State == ledger.StateRunning && e.Holder != e.Handoff.From {
			key := lease.AffinityKey{Fleet: e.Fleet, Key: e.Affinity}
			old := d.keys.Of(key)
			d.replaceOwners(key, old, lease.Inherit(old, e.Holder, e.Handoff.From))
		}
	}
}

// shareKey schedules a key's owners to be sent to the peers.
func (d *Dispatcher) shareKey(key lease.AffinityKey) {
	k := &d.keys
	k.mu.Lock()
	if k.changed == nil {
		k.changed = map[lease.AffinityKey]struct{}{}
	}
	k.changed[key] = struct{}{}
	k.mu.Unlock()
	route.Wake(d.lanes.wake)
}

// sendKeys sends the changed keys to the peers.
func (d *Dispatcher) sendKeys() {
	k := &d.keys
	k.mu.Lock()
	changed := k.changed
	k.changed = nil
	k.mu.Unlock()
	var list []keyChange
	for key := range changed {
		list = append(list, keyChange{key, k.Of(key)})
	}
	for part := range slices.Chunk(list, laneNotices) {
		d.router.NotifyPeers(route.NotifyKeyOwners, part)
	}
}

// heardKeys applies a peer's changes of key owners.
func (d *Dispatcher) heardKeys(_ uint64, list []keyChange) {
	for _, c := range list {
		if old := d.keys.Of(c.AffinityKey); !slices.Equal(old, c.Owners) {
			d.replaceOwners(c.AffinityKey, old, c.Owners)
		}
		if len(c.Owners) > 0 {
			d.keys.served.note(c.Owners[0], c.AffinityKey, d.router.NowMillis())
		}
	}
}
