package outlet

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/keyring"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/tasks"
)

// Classes of outlets, as their names begin.
const (
	classWebhook = "webhook/"
	classPush    = "push/"
	classHost    = "host/"
	classAgent   = "agent/"
)

// Outlets knows whom the cluster tells.
type Outlets struct {
	*route.Router
	audit *audit.Audit
	tasks *tasks.Tasks
	ring  *keyring.Ring // nil: the cluster has no key

	all     atomic.Pointer[known]
	changed chan struct{} // capacity 1
	public  *http.Client
	private *http.Client

	// Notify says what a platform is told of a task: which state it is, and the letter; ended:
	// it is the last one.
	Notify func(t *api.Task) (mark string, body []byte, ended bool)
	// Work has an agent elsewhere do tasks until ctx ends.
	Work func(ctx context.Context, id string, about []byte, client *http.Client, secret string) error
}

// known is what this node's replica says; it is replaced, never changed.
type known struct {
	tells []*ledger.Outlet // webhooks and pushes
	hosts hosts
}

const (
	lookEvery    = time.Second
	resealEvery  = 500 * time.Millisecond
	maxURLBytes  = 2 << 10
	placeTimeout = 5 * time.Second
)

// New tells of what a and t know.
func New(r *route.Router, a *audit.Audit, t *tasks.Tasks, ring *keyring.Ring) *Outlets {
	n := &Outlets{Router: r, audit: a, tasks: t, ring: ring, changed: make(chan struct{}, 1), public: newClient(false, r.Cfg.Dial), private: newClient(true, r.Cfg.Dial)}
	n.all.Store(&known{})
	route.Handle(r, route.MethodPlace, n.placeHere)
	return n
}

func (n *Outlets) hosts() hosts { return n.all.Load().hosts }

// Changed takes what the control shard's replica says. Its machine calls it after each
// change.
func (n *Outlets) Changed() {
	k := &known{hosts: hosts{}}
	n.Control.View(func(c *ledger.Control) {
		for _, x := range c.Outlets() {
			if host, ok := strings.CutPrefix(x.Name, classHost); ok {
				k.hosts[host] = true
			} else {
				k.tells = append(k.tells, x)
			}
		}
	})
	n.all.Store(k)
	select {
	case n.changed <- struct{}{}:
	default:
	}
}

// Run tells, in the shards led here.
func (n *Outlets) Run() {
	n.Loop(n.tellLoop)
	if n.ring != nil {
		n.Loop(func() { n.Every(resealEvery, n.reseal) })
	}
}

// job is what is told of one shard to one outlet.
type job struct {
	name  string
	shard uint32
}

type worker struct {
	*ledger.Outlet // as it was when the worker began
	stop           context.CancelFunc
	done           atomic.Bool
}

// same says that an outlet is told the same, in the same way.
func same(a, b *ledger.Outlet) bool {
	return a == b || a.Fleet == b.Fleet && a.Key == b.Key && bytes.Equal(a.About, b.About) && bytes.Equal(a.Sealed, b.Sealed)
}

// tellLoop owns the workers: one for each shard led here and each outlet that is told of it.
func (n *Outlets) tellLoop() {
	workers := map[job]*worker{}
	owner, stopAll := context.WithCancel(n.Ctx)
	defer stopAll() // a restart after a panic must not double the workers
	t := n.Ticker(lookEvery)
	defer t.Stop()
	for {
		look := t.C // for who leads
		if len(n.all.Load().tells)+len(workers) == 0 {
			look = nil // an idle node is not woken
		}
		select {
		case <-n.Ctx.Done():
			return
		case <-n.changed:
		case <-look:
		}
		all := n.all.Load().tells
		wanted := map[job]*ledger.Outlet{}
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
					n.tell(ctx, x, j.shard)
				})
			}
		}
	}
}

func (n *Outlets) shardsOf(x *ledger.Outlet) []uint32 {
	if strings.HasPrefix(x.Name, classAgent) {
		return []uint32{spec.ControlShard} // one node speaks for it
	}
	if strings.HasPrefix(x.Name, classPush) {
		if p := new(push); json.Unmarshal(x.About, p) == nil {
			if id, err := n.TaskID(p.TaskID); err == nil {
				return []uint32{id.Shard()}
			}
		}
		return nil
	}
	return n.Store.Shards()
}

// tell tells one outlet of one shard until ctx ends, or there is nothing more to tell.
func (n *Outlets) tell(ctx context.Context, x *ledger.Outlet, shard uint32) {
	if err := n.CaughtUp(ctx, spec.ControlShard); err != nil { // how far the leader before came
		return
	}
	switch class, _, _ := strings.Cut(x.Name, "/"); class + "/" {
	case classPush:
		n.tellPlatform(ctx, x, shard)
	case classAgent:
		n.speakFor(ctx, x)
	case classWebhook:
		n.tellEvents(ctx, x, shard)
	}
}

// sentOf is how far an outlet has come with a shard.
func (n *Outlets) sentOf(name string, shard uint32) (s ledger.Sent, known bool) {
	s.Shard = shard
	n.Control.View(func(c *ledger.Control) {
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

// note says in the control shard how far an outlet has come. false: the outlet is gone, or
// this node can't say so.
func (n *Outlets) note(ctx context.Context, name string, s ledger.Sent) bool {
	for pause := lookEvery; ctx.Err() == nil; pause = min(2*pause, time.Minute) {
		a := n.Do(ctx, spec.ControlShard, []ledger.Command{&ledger.OutletSent{Name: name, Sent: s}})[0]
		if a.Err == nil {
			return a.Outcome.Code == ledger.OK
		}
		sleep(ctx, pause)
	}
	return false
}

func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// failed counts a failed try in s.
func (n *Outlets) failed(s *ledger.Sent, err error) {
	if s.Tries++; s.Tries == 1 {
		s.Millis = n.LedgerMillis()
	}
	s.Why = short(err)
}

func short(err error) string {
	s := spec.Words(err.Error())
	return s[:min(len(s), maxWhy)]
}

const maxWhy = 200 // bytes

// placeHere is where the records of a shard end on its leader.
func (n *Outlets) placeHere(ctx context.Context, q route.ShardQuestion) (audit.Place, error) {
	if leader, _ := n.Leaders.Of(q.Shard); leader != n.ID.RaftID {
		return audit.Place{}, problem.ErrNotLeader
	}
	if err := n.Barrier(ctx, q.Shard); err != nil {
		return audit.Place{}, err
	}
	return n.audit.End(q.Shard), nil
}

// places are where all records end now.
func (n *Outlets) places(ctx context.Context) (list []ledger.Sent, err error) {
	ctx, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	for shard := range n.Shards {
		p, err := route.AskLeader(ctx, n.Router, shard, route.MethodPlace, route.ShardQuestion{Shard: shard}, n.placeHere)
		if err != nil {
			return nil, problem.From(err)
		}
		list = append(list, ledger.Sent{Shard: shard, Seq: p.Seq, Offset: p.Offset, Hash: p.Hash})
	}
	return list, nil
}

// change runs a command about an outlet.
func (n *Outlets) change(ctx context.Context, name string, c ledger.Command) error {
	a := n.Do(ctx, spec.ControlShard, []ledger.Command{c})[0]
	switch {
	case a.Err != nil:
		return problem.From(a.Err)
	case a.Outcome.Code == ledger.OK:
		return nil
	}
	return problem.RefusedOutlet(name, a.Outcome)
}

// remove takes away an outlet that was there a moment ago. The command is repeated when its
// answer was lost, and finds it gone then.
func (n *Outlets) remove(ctx context.Context, x *ledger.Outlet) error {
	a := n.Do(ctx, spec.ControlShard, []ledger.Command{&ledger.OutletRemove{Name: x.Name, By: api.CallerOf(ctx).Name}})[0]
	switch {
	case a.Err != nil:
		return problem.From(a.Err)
	case a.Outcome.Code == ledger.OK, a.Outcome.Code == ledger.NotFound:
		return nil
	}
	return problem.RefusedOutlet(x.Name, a.Outcome)
}
