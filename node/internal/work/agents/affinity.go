package agents

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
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

// queuePreferring queues tasks that have a preference.
func (n *Agents) queuePreferring(list []lease.Ready) {
	var unknown []lease.Ready
	for _, r := range list {
		p := r.Prefer
		if p.Undo != nil {
			p.Undo()
		}
		owner := ""
		if p.Key != "" && !p.Free {
			owner = n.firstAble(n.ownersOf(p.AffinityKey), p)
		}
		if owner != "" || p.Free || p.Parent.IsZero() {
			n.queueFor(r, owner)
		} else if owner = n.lastHolder(p.Parent); owner != "" {
			n.queueFor(r, n.firstAble([]string{owner}, p))
		} else {
			unknown = append(unknown, r)
		}
	}
	if len(unknown) > 0 {
		n.Background(func() { n.queueChildren(unknown) })
	}
}

// namesAgent reports whether an affinity key names its owner. No other agent inherits such a key.
func namesAgent(key string) bool { return strings.HasPrefix(key, api.AgentAffinity) }

// ownersOf returns the agents that a key prefers, best first.
func (n *Agents) ownersOf(key lease.AffinityKey) []string {
	if namesAgent(key.Key) {
		return []string{key.Key[len(api.AgentAffinity):]}
	}
	return n.keys.Of(key)
}

// firstAble returns the first of the agents that is healthy and may run a task, or "".
func (n *Agents) firstAble(agents []string, p *lease.Preference) string {
	for _, agent := range agents {
		a, ok := n.directory.Local(agent)
		able := ok && a.State == ledger.AgentHealthy && slices.ContainsFunc(a.Capabilities, func(x ledger.CapabilitySpec) bool {
			return sched.Matches([]string{x.Action + ":" + x.Target}, p.Capability)
		})
		if able && n.eligibility.Excludes(p.Fleet, p.Capability, agent) == "" {
			return agent
		}
	}
	return ""
}

// healthy reports whether an agent is registered and available for work.
func (n *Agents) healthy(agent string) bool {
	a, ok := n.directory.Local(agent)
	return ok && a.State == ledger.AgentHealthy
}

// lastHolder returns the holder of an open task in a shard that this node leads, or "".
func (n *Agents) lastHolder(id ledger.TaskID) string {
	if d := n.LeaseTable(id.Shard()); d != nil {
		return d.LastHolder(id)
	}
	return ""
}

// queueChildren queues tasks whose parents are finished or are led by another node.
func (n *Agents) queueChildren(list []lease.Ready) {
	ctx, cancel := n.WithPeerTimeout(n.Ctx, parentLookup)
	defer cancel()
	holders := map[ledger.TaskID]string{}
	for _, r := range list {
		parent := r.Prefer.Parent
		holder, known := holders[parent]
		if shard := parent.Shard(); !known && shard != 0 && shard < n.Shards() && ctx.Err() == nil {
			holder, _ = route.QueryLeader(ctx, n.Router, shard, route.MethodLastHolder, parent, n.lastHolderHere) // on error, prefer nobody
			holders[parent] = holder
		}
		n.queueFor(r, n.firstAble([]string{holder}, r.Prefer))
	}
}

// lastHolderHere returns the agent that holds or last held a task, or "".
func (n *Agents) lastHolderHere(_ context.Context, id ledger.TaskID) (string, error) {
	if agent := n.lastHolder(id); agent != "" {
		return agent, nil
	}
	m := n.TaskShard(id.Shard())
	if m == nil {
		return "", problem.ErrNotLeader
	}
	t, _, err := m.Peek(id)
	return t.Agent, err
}

// admitPreferred returns the handles that an agent may lease, and puts the others into their owners' lanes.
func (n *Agents) admitPreferred(d *lease.Table, hs []sched.Handle, agent string) []sched.Handle {
	if d.Preferring.Load() == 0 {
		return hs
	}
	return slices.DeleteFunc(hs, func(h sched.Handle) bool {
		id, p, ok := d.PreferenceOf(h)
		switch {
		case !ok:
		case n.passOn(d, h, &p, agent):
			return true
		case !n.takeOver(d, id, &p, agent):
			d.Requeue(h)
			return true
		case p.Owner != "" && !p.Free:
			d.TakenFromLane(id, agent)
			n.Counts.tookFromLane(p.Owner == agent)
		}
		return false
	})
}

// admitRecalled removes the tasks that still wait for their preferred agent from a request to move prefetched
// leases. They return to its lane.
func (n *Agents) admitRecalled(d *lease.Table, q *lease.MoveRequest) {
	q.Tasks = slices.DeleteFunc(q.Tasks, func(g lease.WireGrant) bool {
		p, ok := d.TaskPreference(g.ID)
		return ok && !n.takeOver(d, g.ID, &p, q.To)
	})
}

// stillWaits reports whether a task is kept for its preferred agent, if it has one.
func (n *Agents) stillWaits(p *lease.Preference) bool {
	return !p.Free && p.WaitMillis > 0 && n.LedgerMillis() < p.Until
}

// takeOver reports whether an agent may have a task now. If so, the agent becomes the owner of the task's key.
func (n *Agents) takeOver(d *lease.Table, id ledger.TaskID, p *lease.Preference, agent string) bool {
	waits := n.stillWaits(p)
	if p.Key == "" {
		return !waits || p.Owner == "" || p.Owner == agent
	}
	for {
		old := n.ownersOf(p.AffinityKey)
		owner := n.firstAble(old, p)
		if waits && owner != agent && (owner != "" || p.Owner != "" && p.Owner != agent) {
			return false
		}
		if namesAgent(p.Key) {
			return true
		}
		if n.keys.served.note(agent, p.AffinityKey, n.NowMillis()); owner == agent {
			return true
		}
		key, next := p.AffinityKey, lease.Inherit(old, agent, owner)
		if n.replaceOwners(key, old, next) {
			n.shareKey(key)
			d.OnRequeue(id, func() { // the agent did not serve the key after all
				if n.replaceOwners(key, next, old) {
					n.shareKey(key)
				}
			})
			return true
		}
	}
}

// replaceOwners changes the owners of a key if they still equal old, and moves its waiting tasks to the new lanes.
func (n *Agents) replaceOwners(key lease.AffinityKey, old, next []string) bool {
	waiting, ok := n.keys.Replace(key, old, next)
	if len(waiting) > 0 {
		n.Background(func() { n.followKey(waiting) })
	}
	return ok
}

// followKey queues again the tasks that still wait for the former owner of their key. It first lets the new owner
// receive the task that it stole, or one of these tasks could overtake that one.
func (n *Agents) followKey(waiting []sched.Handle) {
	route.Sleep(n.Ctx, laneGrace)
	for _, h := range waiting {
		if d := n.LeaseTable(lease.HandleShard(h)); d != nil {
			if _, p, ok := d.PreferenceOf(h); ok && n.stillWaits(&p) {
				d.Requeue(h)
			}
		}
	}
}

// followHandoffs makes the recipient of a handoff the owner of the task's key. It runs on every replica.
func (n *Agents) followHandoffs(events []ledger.Event) {
	for i := range events {
		if e := &events[i]; e.Handoff != nil && e.Affinity != "" && e.State == ledger.StateRunning && e.Holder != e.Handoff.From {
			key := lease.AffinityKey{Fleet: e.Fleet, Key: e.Affinity}
			old := n.keys.Of(key)
			n.replaceOwners(key, old, lease.Inherit(old, e.Holder, e.Handoff.From))
		}
	}
}

// shareKey schedules a key's owners to be sent to the peers.
func (n *Agents) shareKey(key lease.AffinityKey) {
	k := &n.keys
	k.mu.Lock()
	if k.changed == nil {
		k.changed = map[lease.AffinityKey]struct{}{}
	}
	k.changed[key] = struct{}{}
	k.mu.Unlock()
	route.Wake(n.lanes.wake)
}

// sendKeys sends the changed keys to the peers.
func (n *Agents) sendKeys() {
	k := &n.keys
	k.mu.Lock()
	changed := k.changed
	k.changed = nil
	k.mu.Unlock()
	var list []keyChange
	for key := range changed {
		list = append(list, keyChange{key, k.Of(key)})
	}
	for part := range slices.Chunk(list, laneNotices) {
		n.NotifyPeers(route.NotifyKeyOwners, part)
	}
}

// heardKeys applies a peer's changes of key owners.
func (n *Agents) heardKeys(_ uint64, list []keyChange) {
	for _, c := range list {
		if old := n.keys.Of(c.AffinityKey); !slices.Equal(old, c.Owners) {
			n.replaceOwners(c.AffinityKey, old, c.Owners)
		}
		if len(c.Owners) > 0 {
			n.keys.served.note(c.Owners[0], c.AffinityKey, n.NowMillis())
		}
	}
}
