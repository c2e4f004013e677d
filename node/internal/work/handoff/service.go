package handoff

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/streak"
	"github.com/quorate/quorate/node/internal/collab/message"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/dispatch"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Handoffs implements handoff offers and the replies to them.
type Handoffs struct {
	*route.Router
	fleets       *fleet.Service
	directory    *directory.Directory
	eligibility  *eligibility.Service
	agents       *agents.Agents
	messages     *message.Messages
	reservations *reserve.Reserve
	tasks        *tasks.Tasks
	notifiers    notifiers
	streaks      *streak.Recorder
	rejections   rejectionLog
}

const (
	expiryInterval  = time.Second     // how often a leader checks for expired offers
	reannounceTicks = 5               // open offers are announced again every reannounceTicks checks
	pollInterval    = 5 * time.Second // poll interval of a waiting call, in case a notification is lost
)

// New returns a Handoffs and registers its RPC handlers.
func New(r *route.Router, fleets *fleet.Service, d *directory.Directory, e *eligibility.Service, t *tasks.Tasks, a *agents.Agents, m *message.Messages, reservations *reserve.Reserve,
	streaks *streak.Recorder) *Handoffs {
	n := &Handoffs{Router: r, fleets: fleets, directory: d, eligibility: e, agents: a, tasks: t, messages: m, reservations: reservations, streaks: streaks}
	n.notifiers.of = map[string]*notifier{}
	route.Handle(r, route.MethodHandoff, n.handoffHere)
	route.Handle(r, route.MethodHandoffs, n.handoffsHere)
	route.OnJSONNotice(r, route.NotifyInbox, n.handleNotifications)
	return n
}

// Run starts the loop that expires offers.
func (n *Handoffs) Run() {
	n.Loop(func() {
		turn := 0
		n.Every(expiryInterval, func() {
			turn++
			n.expireOffers(turn%reannounceTicks == 0)
		})
	})
}

// notification notifies nodes of a change to an offer.
type notification struct {
	Handoff    string   `json:"handoff"`
	For        []string `json:"for"`          // the sender, the receiver and previous receivers
	To         string   `json:"to,omitempty"` // the agent that may now accept the offer
	Capability string   `json:"capability,omitempty"`

	Rejection *rejection `json:"rejection,omitempty"` // set instead of the other fields; older releases ignore it
}

func notificationOf(b *task.Brief, h *task.Handoff) notification {
	x := notification{Handoff: task.HandoffID(b.ID, h.Number), For: append([]string{h.From, h.To}, h.Asked...), Capability: b.Capability}
	if h.State == task.HandoffOffered && !h.Person {
		x.To = h.To
	}
	return x
}

// TasksChanged handles the events from applying log entries to a task shard. It wakes local waiters and,
// on the leader, notifies the other nodes.
func (n *Handoffs) TasksChanged(shard uint32, events []task.Event) {
	var list []notification
	for i := range events {
		if h := events[i].Handoff; h != nil {
			list = append(list, notificationOf(&events[i].Brief, h))
		}
	}
	if len(list) > 0 {
		n.announce(shard, list)
	}
}

// TasksReloaded wakes all calls that wait for an offer or a message. The leader announces open offers periodically.
func (n *Handoffs) TasksReloaded(uint32) { n.notifiers.notifyAll() }

// Tell wakes the local calls that wait on the given names. If this node leads the shard, it also notifies the
// other nodes.
func (n *Handoffs) Tell(shard uint32, names []string) {
	n.announce(shard, []notification{{For: names}})
}

func (n *Handoffs) announce(shard uint32, list []notification) {
	n.handleNotifications(0, list)
	if leader, _ := n.Leaders.Of(shard); leader == n.ID.RaftID {
		n.NotifyPeers(route.NotifyInbox, list)
	}
}

func (n *Handoffs) handleNotifications(_ uint64, list []notification) {
	for _, x := range list {
		if r := x.Rejection; r != nil {
			n.rejections.add(*r)
			n.streaks.Fail(r.Key, r.Failure)
			continue
		}
		n.notifiers.notify(append(x.For, x.Handoff)...)
		if x.To != "" {
			n.agents.Dispatcher.Offer(x.To, dispatch.Offered{Handoff: x.Handoff, Capability: x.Capability})
		}
	}
}

// expireOffers expires the timed-out offers on the shards that this node leads, or passes them to the next
// best agent. If its argument is true, it also repeats the announcement of open offers, in case the receiver
// moved to another node or a notification was lost.
func (n *Handoffs) expireOffers(again bool) {
	now := n.LedgerMillis()
	for shard := range n.LedHere() {
		m := n.TaskShard(shard)
		if shard == spec.ControlShard || m == nil {
			continue
		}
		var late []api.Handoff
		var waiting []notification
		m.View(func(t *task.Tasks) {
			t.Handed(func(b task.Brief, list []task.Handoff) {
				switch h := &list[len(list)-1]; {
				case h.State != task.HandoffOffered:
				case h.AnswerByMillis > 0 && h.AnswerByMillis <= now:
					late = append(late, spec.RenderHandoff(&b, h, true))
				case again && !h.Person:
					waiting = append(waiting, notificationOf(&b, h))
				}
			})
		})
		if len(waiting) > 0 {
			n.handleNotifications(0, waiting)
			n.NotifyPeers(route.NotifyInbox, waiting)
		}
		for _, h := range late {
			n.Background(func() { n.expireOffer(&h) })
		}
	}
}

func (n *Handoffs) expireOffer(h *api.Handoff) {
	x, err := n.parse(h.HandoffID)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(n.Ctx, expiryInterval)
	defer cancel()
	c := &task.HandoffAnswer{ID: x.Task, Number: x.Number, As: task.HandoffEnded, By: h.To, Node: n.ID.NodeID, Reason: h.To + " did not answer in time"}
	c.Next, c.AnswerByMillis = n.next(ctx, h)
	n.Do(ctx, x.Task.Shard(), []ledger.Command{c}) // on failure, the next tick retries
}

// do proposes a handoff command and converts a rejection to an error.
func (n *Handoffs) do(ctx context.Context, id ledger.TaskID, handoff string, c ledger.Command) (ledger.Outcome, error) {
	return n.Commit(ctx, id.Shard(), c, func(o ledger.Outcome) *api.Error { return problem.RefusedHandoff(o, id, handoff) })
}

// notifiers wakes the calls that wait for changes concerning an agent, a person or a handoff.
type notifiers struct {
	mu sync.Mutex
	of map[string]*notifier // by name; only names that have waiters
}

type notifier struct {
	changed chan struct{} // closed on the next notification
	count   int           // number of waiters
}

// subscribe registers interest in a name. The returned function next gives a channel that is closed on the
// next notification; call it before reading the state, to avoid a missed wakeup. The returned function stop
// unsubscribes.
func (b *notifiers) subscribe(name string) (next func() <-chan struct{}, stop func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.of[name]
	if x == nil {
		x = &notifier{changed: make(chan struct{})}
		b.of[name] = x
	}
	x.count++
	next = func() <-chan struct{} {
		b.mu.Lock()
		defer b.mu.Unlock()
		return x.changed
	}
	return next, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if x.count--; x.count == 0 {
			delete(b.of, name)
		}
	}
}

func (b *notifiers) notify(names ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range names {
		if x := b.of[name]; x != nil {
			close(x.changed)
			x.changed = make(chan struct{})
		}
	}
}

func (b *notifiers) notifyAll() {
	b.mu.Lock()
	names := slices.Collect(maps.Keys(b.of))
	b.mu.Unlock()
	b.notify(names...)
}
