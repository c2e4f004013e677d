package webhook

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/keyring"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Name prefixes of the kinds of destination.
const (
	classWebhook = "webhook/"
	classPush    = "push/"
	classHost    = "host/"
)

// Service manages webhooks, push subscriptions, other destinations and the host allowlist.
type Service struct {
	*route.Router
	fleets *fleet.Service
	audit  *audit.Audit
	tasks  *tasks.Tasks
	ring   *keyring.Ring // nil if the cluster has no key

	all     atomic.Pointer[snapshot]
	changed chan struct{} // capacity 1
	public  *http.Client
	private *http.Client
	slots   slots

	attemptsTotal *prometheus.CounterVec

	leaderWorkers map[string]func(context.Context, *control.Outlet) // by class; read-only after Run
	renderPush    PushRenderer

	// WithQuestion adds to a task the open question that the caller may answer, if there is one. The node sets it.
	WithQuestion func(context.Context, api.Task) (api.Task, error)
}

// PushRenderer renders the push notification for a task. The result mark identifies the task's status, and
// ended is true if this is the final notification.
type PushRenderer func(t *api.Task) (mark string, body []byte, ended bool)

// snapshot is an immutable copy of the destinations in the local replica.
type snapshot struct {
	destinations []*control.Outlet // webhooks, push subscriptions and remote agents
	hosts        hosts
}

const (
	pollInterval = time.Second
	resealEvery  = 500 * time.Millisecond
	maxURLBytes  = 2 << 10
	placeTimeout = 5 * time.Second
)

// New returns the webhook service of r's node. It reads events from a and task status from t.
func New(r *route.Router, fleets *fleet.Service, a *audit.Audit, t *tasks.Tasks, ring *keyring.Ring, render PushRenderer) *Service {
	n := &Service{Router: r, fleets: fleets, audit: a, tasks: t, ring: ring, renderPush: render,
		changed: make(chan struct{}, 1), public: newClient(false, r.Cfg.Dial), private: newClient(true, r.Cfg.Dial)}
	n.leaderWorkers = map[string]func(context.Context, *control.Outlet){}
	n.all.Store(&snapshot{})
	n.registerMetrics()
	r.Control.Watch(control.TableOutlets, n.Changed)
	return n
}

func (n *Service) hosts() hosts { return n.all.Load().hosts }

// AllowsPrivate reports whether the allowlist has a host's exact name, which permits its private addresses.
func (n *Service) AllowsPrivate(host string) bool {
	_, private := n.hosts().allows(host)
	return private
}

// Changed reloads the destinations from the local control shard replica. The state machine calls it
// after each change.
func (n *Service) Changed() {
	k := &snapshot{hosts: hosts{}}
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Outlets() {
			if host, ok := strings.CutPrefix(x.Name, classHost); ok {
				k.hosts[host] = true
			} else {
				k.destinations = append(k.destinations, x)
			}
		}
	})
	n.all.Store(k)
	route.Wake(n.changed)
}

// Run starts delivery for the shards that this node leads.
func (n *Service) Run() {
	n.Loop(n.superviseWorkers)
	if n.ring != nil {
		n.Loop(func() { n.Every(resealEvery, n.reseal) })
	}
}

// job identifies the delivery of one shard's events to one destination.
type job struct {
	name  string
	shard uint32
}

type worker struct {
	*control.Outlet // the destination as it was configured when the worker started
	stop            context.CancelFunc
	done            atomic.Bool
}

// same reports whether two destinations have the same configuration.
func same(a, b *control.Outlet) bool {
	return a == b || a.Fleet == b.Fleet && a.Key == b.Key && bytes.Equal(a.About, b.About) && bytes.Equal(a.Sealed, b.Sealed)
}

// superviseWorkers runs one worker for each pair of destination and shard led by this node.
func (n *Service) superviseWorkers() {
	workers := map[job]*worker{}
	owner, stopAll := context.WithCancel(n.Ctx)
	defer stopAll() // a restart after a panic must not double the workers
	t := n.Ticker(pollInterval)
	defer t.Stop()
	for {
		look := t.C // poll for leadership changes
		if len(n.all.Load().destinations)+len(workers) == 0 {
			look = nil // avoid waking an idle node
		}
		select {
		case <-n.Ctx.Done():
			return
		case <-n.changed:
		case <-look:
		}
		all := n.all.Load().destinations
		if fleet.ClusterPaused(n.Router) {
			all = nil
		}
		wanted := map[job]*control.Outlet{}
		for _, x := range all {
			for _, shard := range n.shardsOf(x) {
				if leader, _ := n.Leaders.Of(shard); leader == n.ID.RaftID {
					wanted[job{x.Name, shard}] = x
				}
			}
		}
		for j, w := range workers {
			if x := wanted[j]; x == nil || !same(w.Outlet, x) || w.done.Load() {
				w.stop()
				delete(workers, j)
			}
		}
		for j, x := range wanted {
			if workers[j] == nil {
				ctx, stop := context.WithCancel(owner)
				w := &worker{Outlet: x, stop: stop}
				workers[j] = w
				n.Background(func() {
					defer w.done.Store(true)
					n.runWorker(ctx, x, j.shard)
				})
			}
		}
	}
}

// classOf returns the name prefix of a destination.
func classOf(x *control.Outlet) string {
	class, _, _ := strings.Cut(x.Name, "/")
	return class + "/"
}

func (n *Service) shardsOf(x *control.Outlet) []uint32 {
	if n.leaderWorkers[classOf(x)] != nil {
		return []uint32{spec.ControlShard}
	}
	if strings.HasPrefix(x.Name, classPush) {
		if p := new(push); json.Unmarshal(x.About, p) == nil {
			if id, err := n.Limits.TaskID(p.TaskID); err == nil {
				return []uint32{id.Shard()}
			}
		}
		return nil
	}
	return n.Store.Shards()
}

// runWorker runs the worker for one destination and shard until ctx is done or the work is
// finished.
func (n *Service) runWorker(ctx context.Context, x *control.Outlet, shard uint32) {
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil { // so that this node sees the cursor that the previous leader saved
		return
	}
	switch class := classOf(x); {
	case class == classPush:
		n.runPush(ctx, x, shard)
	case class == classWebhook:
		n.runWebhook(ctx, x, shard)
	case n.leaderWorkers[class] != nil:
		n.leaderWorkers[class](ctx, x)
	}
}

// cursorOf returns a destination's delivery cursor for a shard.
func (n *Service) cursorOf(name string, shard uint32) (s control.Sent, known bool) {
	s.Shard = shard
	n.Control.View(func(c *control.Control) {
		x, ok := c.Outlet(name)
		if known = ok; !ok {
			return
		}
		for i := range x.Sent {
			if x.Sent[i].Shard == shard {
				s = x.Sent[i]
			}
		}
	})
	return s, known
}

// saveCursor saves a destination's delivery cursor in the control shard. It returns false if the
// destination was deleted or ctx is done.
func (n *Service) saveCursor(ctx context.Context, name string, s control.Sent) bool {
	return n.commit(ctx, &control.OutletSent{Name: name, Sent: s})
}

// commit proposes c until it has an outcome. It returns false if c was rejected or ctx is done.
func (n *Service) commit(ctx context.Context, c ledger.Command) bool {
	for pause := pollInterval; ctx.Err() == nil; pause = min(2*pause, time.Minute) {
		a := n.Do(ctx, spec.ControlShard, []ledger.Command{c})[0]
		if a.Err == nil {
			return a.Outcome.Code == ledger.OK
		}
		route.Sleep(ctx, pause)
	}
	return false
}

// failed records a failed delivery in s.
func (n *Service) failed(s *control.Sent, err error) {
	if s.Tries++; s.Tries == 1 {
		s.Millis = n.LedgerMillis()
	}
	s.Why = short(err)
}

func short(err error) string { return spec.Truncate(spec.SanitizeText(err.Error()), maxWhy) }

const maxWhy = 200 // bytes

// places returns the current end of every shard's audit log.
func (n *Service) places(ctx context.Context) (list []control.Sent, err error) {
	ctx, cancel := n.WithPeerTimeout(ctx, placeTimeout)
	defer cancel()
	ends, err := n.audit.Ends(ctx)
	for shard, p := range ends {
		list = append(list, control.Sent{Shard: uint32(shard), Seq: p.Seq, Offset: p.Offset, Hash: p.Hash})
	}
	return list, err
}

// change proposes a command that creates, updates or deletes a destination.
func (n *Service) change(ctx context.Context, name string, c ledger.Command) error {
	return n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error { return problem.RefusedWebhook(name, o) })
}

// guarded makes the ledger reject a fleet's change to a destination that another fleet has just created.
func (n *Service) guarded(ctx context.Context, c ledger.Command) ledger.Command {
	if mine := api.CallerOf(ctx).Fleet; mine != "" && n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		return &control.FleetManaged{Fleet: mine, ByFleet: true, Change: c.Append(nil)}
	}
	return c
}

// remove deletes a destination that the caller has just looked up. NotFound counts as success, because a lost
// response causes a retry, which finds the destination already deleted.
func (n *Service) remove(ctx context.Context, x *control.Outlet) error {
	a := n.Do(ctx, spec.ControlShard, []ledger.Command{n.guarded(ctx, &control.OutletRemove{Name: x.Name, By: api.CallerOf(ctx).Name})})[0]
	switch {
	case a.Err != nil:
		return problem.From(a.Err)
	case a.Outcome.Code == ledger.OK, a.Outcome.Code == ledger.NotFound:
		return nil
	}
	return problem.RefusedWebhook(x.Name, a.Outcome)
}
