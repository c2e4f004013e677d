package dispatch

import (
	"encoding/json"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/sched"
)

// A search (routing.go) may choose an agent on another node whose credit does not stand here. The leader then leases
// the task to it and notifies its node. That node records the lease, or returns it at once if the agent is no longer
// idle. Lost messages are handled as for any lease (agents/handback.go).

// remoteAssignment is the message that delivers leases to an idle remote agent's node.
type remoteAssignment struct {
	Agent      string            `json:"agent"`
	Capability string            `json:"c"`
	Tasks      []lease.WireGrant `json:"tasks"`
	SentMillis int64             `json:"sent_ms,omitempty"` // ledger time; 0 from older releases
}

// assignmentSlackMillis allows for clock differences and for an agent that has just repeated its lease call.
const assignmentSlackMillis = 250

// outdated reports whether a lease call began only after an assignment was sent. The network has then delayed the
// assignment, and another agent may already hold a later lease.
func (d *Dispatcher) outdated(g *remoteAssignment, call *parkedCall) bool {
	began := d.router.LedgerMillis() - (d.router.NowMillis() - call.since)
	return g.SentMillis != 0 && began > g.SentMillis+assignmentSlackMillis
}

// assignRemote leases a task to an idle remote agent. The past argument names the local agent that was passed
// over, if any.
func (d *Dispatcher) assignRemote(h sched.Handle, agent string, node uint64, past string) {
	capability := ""
	if table := d.router.LeaseTable(lease.HandleShard(h)); table != nil {
		b, _ := table.QueuedTask(h)
		capability = d.eligibility.ClassFor(&b)
	}
	got := d.leaseRemote(nil, []sched.Handle{h}, agent, node, candidateScope{here: true, past: past})
	if len(got) == 0 {
		return
	}
	d.announceShards(got)
	b, err := json.Marshal(remoteAssignment{Agent: agent, Capability: capability, Tasks: got, SentMillis: d.router.LedgerMillis()})
	if err != nil {
		panic("dispatch: encode remote assignment: " + err.Error()) // plain fields always marshal
	}
	if d.router.Peers.Notify(node, route.NotifyRemoteAssignment, b) != nil { // the notification was not sent
		d.ReturnGrants(grantsOf(got))
	}
}

// onRemoteAssignment delivers a remote assignment to a local agent, or returns the leases if the agent is no
// longer waiting.
func (d *Dispatcher) onRemoteAssignment(_ uint64, g remoteAssignment) {
	if len(g.Tasks) == 0 || len(g.Tasks) > lease.MaxLeases {
		return
	}
	d.slots.Lock()
	s := d.slots.Of[g.Agent]
	d.slots.Unlock()
	got := grantsOf(g.Tasks)
	if g.SentMillis != 0 {
		setTransit(got, d.router.LedgerMillis()-g.SentMillis)
	}
	if s != nil {
		if call, ok := s.Parked(); ok && call.lentTo == 0 && call.maxTasks >= len(got) && sched.Matches(call.caps, g.Capability) && !d.outdated(&g, &call) {
			s.incoming.Add(1)
			d.router.Background(func() {
				defer s.incoming.Add(-1)
				d.pass(s, got)
			})
			return
		}
	}
	d.router.Background(func() { d.ReturnGrants(got) })
}

// leaseRemote leases the tasks of hs to a remote agent, and appends the leases to out.
func (d *Dispatcher) leaseRemote(out []lease.WireGrant, hs []sched.Handle, agent string, node uint64, of candidateScope) []lease.WireGrant {
	var few [1]lease.Grant
	for _, g := range d.leaseHandles(few[:0], hs, agent, node, of) {
		if table := d.router.LeaseTable(g.ID.Shard()); table != nil && g.Logged {
			table.Unconfirm(g.ID, g.Epoch, node, d.router.NowMillis())
		}
		out = append(out, lease.WireGrant{ID: g.ID, Epoch: g.Epoch, LeaseMillis: g.LeaseMillis, Attempt: g.Attempt, Logged: g.Logged, HasSteps: g.HasSteps, Isolation: g.Isolation})
	}
	return out
}

// announceShards sends the commit index of the leases' shards to their replicas. The receiving node
// reads the tasks from its own replica, which may lag.
func (d *Dispatcher) announceShards(list []lease.WireGrant) {
	told := map[uint32]bool{}
	for _, g := range list {
		if shard := g.ID.Shard(); !told[shard] {
			told[shard] = true
			d.router.Store.Announce(shard)
		}
	}
}
