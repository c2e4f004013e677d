package dispatch

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
	"github.com/quorate/quorate/raftstore"
)

// Leased tasks are read from the local replica, or from the shard leader if the replica is missing
// or lagging. A task with steps is always read from the leader: its holder would run a step again that a
// replica has not applied yet.

// replicaWait is how long to wait for a leased task to reach the local replica.
const replicaWait = 100 * time.Millisecond

// fetchBodies returns one lease per grant, in order. The task ID is empty if the task is no longer
// ready or cannot be read.
func (d *Dispatcher) fetchBodies(ctx context.Context, got []lease.Grant) []api.Lease {
	out := make([]api.Lease, len(got))
	arrived := d.router.LedgerMillis()
	d.offered(got, out)
	for i := range out {
		if out[i].TaskID == "" {
			d.fetchMissing(ctx, got, out)
			break
		}
	}
	protocol, format := steps.VersionsOf(d.router.FormatOf(spec.ControlShard))
	for i := range out {
		out[i].StepProtocol, out[i].LedgerFormat = protocol, format
		if g := &got[i]; !g.Logged { // otherwise the log has the time of the grant
			out[i].ExpiresAt = spec.TimeOf(arrived - g.TransitMillis + g.LeaseMillis)
		}
	}
	if s := d.router.Cfg.Sampler; s != nil {
		for i, g := range got {
			out[i].Traceparent = s.Span(g.ID, g.Epoch, out[i].Traceparent)
		}
	}
	return out
}

// fetchMissing fills in the leases that the fast path has left empty. Its large stack frame would double the stack of
// every session if it were part of fetchBodies.
func (d *Dispatcher) fetchMissing(ctx context.Context, got []lease.Grant, out []api.Lease) {
	far := map[uint32][]lease.WireGrant{}
	places := map[uint32][]int{} // indexes in out of the entries in far
	for i, g := range got {
		if out[i].TaskID != "" {
			continue
		}
		t, ok, err := d.replicaTask(g)
		switch {
		case err != nil:
			d.router.Cfg.Logger.Warn("cannot read a leased task", "layer", "L5", "task", g.ID.String(), "error", err)
		case !ok || t.Steps.Seq > 0:
			places[g.ID.Shard()] = append(places[g.ID.Shard()], i)
			far[g.ID.Shard()] = append(far[g.ID.Shard()], lease.WireGrant{ID: g.ID, Epoch: g.Epoch, LeaseMillis: g.LeaseMillis, Attempt: g.Attempt, Logged: g.Logged, HasSteps: g.HasSteps || t.Steps.Seq > 0})
		case leasable(&t, g):
			out[i] = tasks.RenderLease(&t, g)
		}
	}
	for shard, list := range far {
		leases, err := route.OnLeader(context.WithoutCancel(ctx), d.router, shard, route.MethodBodies, list, d.bodiesHere)
		if err != nil || len(leases) != len(list) {
			continue
		}
		for i, l := range leases {
			out[places[shard][i]] = l
		}
	}
}

// offersAtOnce limits the tasks read each time the shard's lock is taken. One such read delays the
// application of log entries by about 20 µs.
const offersAtOnce = 64

// offered converts to API form the leases whose tasks are in local memory. This is the fast path.
func (d *Dispatcher) offered(got []lease.Grant, out []api.Lease) {
	var t task.Task
	var large []largeOffer
	for len(got) > 0 {
		shard, k := got[0].ID.Shard(), 1
		for k < min(len(got), offersAtOnce) && got[k].ID.Shard() == shard {
			k++
		}
		if m := d.router.TaskShard(shard); m != nil {
			m.ReadAhead(k, func(i int) ledger.TaskID { return got[i].ID })
			m.View(func(all *task.Tasks) {
				for i, g := range got[:k] {
					switch {
					case g.HasSteps || !all.PeekOffer(&g.ID, &t) || t.Steps.Seq > 0 || g.Logged && t.Epoch < g.Epoch || !leasable(&t, g):
					case t.Loaded() && len(t.Spec.Input)+len(t.Spec.Context) < task.CompressedPayloadBytes:
						out[i] = tasks.RenderLease(&t, g)
					default:
						large = append(large, largeOffer{i, t})
					}
				}
			})
		}
		for j := range large {
			if x := &large[j]; x.task.Load(task.AllPayloads) == nil { // fetchBodies retries the others
				out[x.at] = tasks.RenderLease(&x.task, got[x.at])
			}
		}
		got, out, large = got[k:], out[k:], large[:0]
	}
}

// largeOffer is a task whose payloads are read and rendered after the shard's lock is released.
type largeOffer struct {
	at   int // index of its grant
	task task.Task
}

// keptStepsBytes is the size of the steps in one response after which further leases get an empty first page.
const keptStepsBytes = 2 << 20

// bodiesHere converts leases of one shard to API form on its leader.
func (d *Dispatcher) bodiesHere(ctx context.Context, list []lease.WireGrant) ([]api.Lease, error) {
	if len(list) > lease.MaxLeases {
		return nil, problem.ErrShort
	}
	if slices.ContainsFunc(list, func(g lease.WireGrant) bool { return g.HasSteps }) {
		if err := d.router.Barrier(ctx, list[0].ID.Shard()); err != nil {
			return nil, err
		}
	}
	out, budget := make([]api.Lease, len(list)), keptStepsBytes
	for i, g := range list {
		m := d.router.TaskShard(g.ID.Shard())
		if m == nil {
			return nil, problem.ErrNotLeader
		}
		x := lease.Grant{ID: g.ID, Epoch: g.Epoch, LeaseMillis: g.LeaseMillis, Attempt: g.Attempt, Logged: g.Logged}
		t, ok, err := m.Task(g.ID)
		if err != nil || !ok || !leasable(&t, x) {
			continue
		}
		if kept, err := steps.Kept(m, &t, &budget); err == nil {
			out[i] = tasks.RenderLease(&t, x)
			out[i].KeptSteps = kept
		}
	}
	return out, nil
}

// rereadMillis is how long a task whose row cannot be read stays out of its queue.
const rereadMillis = 30_000

// failIfDamaged fails a granted task that has lost a payload. It would otherwise return to the head of its queue forever.
// A task whose own row is unreadable is withheld instead, because no command can be applied to it.
func (d *Dispatcher) failIfDamaged(ctx context.Context, agent string, g lease.Grant) {
	m := d.router.TaskShard(g.ID.Shard())
	if m == nil {
		return
	}
	t, found, err := m.Task(g.ID)
	if found {
		_, err = steps.Kept(m, &t, new(keptStepsBytes))
	}
	if route.IsPayloadDamaged(err) {
		fail := &task.Fail{ID: g.ID, Agent: agent, Epoch: g.Epoch, Error: "payload_damaged: " + problem.From(err).Detail, Node: d.router.ID.NodeID}
		var cmd ledger.Command = fail
		if d.router.FormatOf(ledger.ControlShard) >= ledger.Format3 {
			// The agent never received the task, and Throttled excuses it.
			cmd = &task.EndAttempt{Fail: *fail, Observed: task.ObservedFailure, NotDone: t.Spec.Guarantee == ledger.ExactlyOnce, Throttled: true}
		}
		d.router.Do(ctx, g.ID.Shard(), []ledger.Command{cmd}) // after an error, the next lease tries again
	} else if err != nil {
		m.LeaseTable.Withhold(g.ID, agent, g.Epoch, d.router.NowMillis()+rereadMillis)
	}
}

// leasable reports whether a task is still in the state in which it was granted.
func leasable(t *task.Task, g lease.Grant) bool {
	if g.Logged {
		return t.State == ledger.StateRunning && t.Epoch == g.Epoch
	}
	return t.State == ledger.StateReady
}

// unlease cancels a pending lease that was not committed.
func (d *Dispatcher) unlease(shard uint32, id ledger.TaskID) {
	if table := d.router.LeaseTable(shard); table != nil {
		table.Unlease(id, d.router.NowMillis())
	}
}

// replicaTask reads a task from the local replica, waiting up to replicaWait for it. It returns
// false on timeout, if there is no replica, or if the leader must be asked.
func (d *Dispatcher) replicaTask(g lease.Grant) (task.Task, bool, error) {
	id := g.ID
	m := d.router.TaskShard(id.Shard())
	if m == nil || g.HasSteps {
		return task.Task{}, false, nil
	}
	arrived := func(t *task.Task, ok bool) bool {
		if g.Logged {
			return ok && t.Epoch >= g.Epoch
		}
		return ok && (t.State == ledger.StateReady || t.State.Terminal()) // the replica may not have applied the end of a delay
	}
	t, ok, err := m.Task(id)
	if err != nil || arrived(&t, ok) {
		return t, true, err
	}
	ctx, cancel := context.WithTimeout(d.router.Ctx, d.router.PeerTimeout(replicaWait))
	defer cancel()
	for {
		ch := m.Progress()
		if t, ok, err = m.Task(id); err != nil || arrived(&t, ok) {
			return t, true, err
		}
		select {
		case <-ch:
		case <-ctx.Done():
			return t, false, nil
		}
	}
}

var _ raftstore.Journal = audit.RemoteJournal{}
