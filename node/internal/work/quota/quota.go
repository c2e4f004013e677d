package quota

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/meter"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Service admits tasks on every node, and is the arbiter on the control shard's leader.
type Service struct {
	Meter *meter.Meter

	r        *route.Router
	fleets   *fleet.Service
	inUse    atomic.Bool   // some fleet has a quota
	forSteps atomic.Bool   // some fleet has a quota on step values and files
	term     atomic.Uint64 // the last term in which this node led the control shard
	accounts accounts
}

// usageTimeout limits how long a shard without a leader delays reading a fleet's record.
const usageTimeout = 2 * time.Second

// New returns the quota service of r's node and registers its RPC handlers.
func New(r *route.Router, fleets *fleet.Service, m *meter.Meter) *Service {
	s := &Service{Meter: m, r: r, fleets: fleets, accounts: accounts{byFleet: map[string]*account{}}}
	fleets.Watch(func() {
		s.inUse.Store(slices.ContainsFunc(fleets.All(), func(f *api.Fleet) bool { return f.Quota != api.FleetQuota{} }))
		s.forSteps.Store(slices.ContainsFunc(fleets.All(), func(f *api.Fleet) bool { return f.Quota.MaxStepBytes > 0 }))
	})
	route.Handle(r, route.MethodQuota, s.admitHere)
	route.Handle(r, route.MethodFleetUsage, s.usageHere)
	route.Handle(r, route.MethodKnownKeys, s.keysHere)
	route.OnJSONNotice(r, route.NotifyQuotaUsed, s.reportHere)
	return s
}

// UsageOf returns a fleet's use of its quota, or nil if it is not known within usageTimeout.
func (s *Service) UsageOf(ctx context.Context, name string) *api.FleetUsage {
	if name == control.EveryFleet {
		return nil
	}
	ctx, cancel := s.r.WithPeerTimeout(ctx, usageTimeout)
	defer cancel()
	if u, err := s.Usage(ctx, name); err == nil {
		return &u
	}
	return nil
}

// InUse reports whether any fleet has a quota. It costs one atomic load.
func (s *Service) InUse() bool { return s.inUse.Load() }

// Limits reports whether a quota applies to a fleet's submissions.
func (s *Service) Limits(name string) bool {
	q := s.of(name)
	return q != api.FleetQuota{MaxStepBytes: q.MaxStepBytes}
}

// StorageIsShort reports whether a fleet has used two thirds of its quota of stored bytes or of step bytes.
func (s *Service) StorageIsShort(ctx context.Context, name string) bool {
	q := s.of(name)
	if q.MaxStoredBytes <= 0 && q.MaxStepBytes <= 0 {
		return false
	}
	isShort := func(used, most int64) bool { return most > 0 && used >= most-most/3 }
	usage, err := s.Usage(ctx, name)
	return err == nil && (isShort(usage.StoredBytes, q.MaxStoredBytes) || isShort(usage.StepBytes, q.MaxStepBytes))
}

// of returns a fleet's own quota, or the default quota if it sets none.
func (s *Service) of(name string) api.FleetQuota {
	for _, name := range []string{name, control.EveryFleet} {
		if f := s.fleets.Of(name); f != nil && f.Quota != (api.FleetQuota{}) {
			return f.Quota
		}
	}
	return api.FleetQuota{}
}

// Task is a task that a caller wants to create or requeue.
type Task struct {
	Bytes     int64  `json:"bytes,omitempty"`
	Immediate bool   `json:"immediate,omitempty"` // it starts at once, so it never counts as waiting
	Child     bool   `json:"child,omitempty"`     // a step creates it
	Key       string `json:"-"`                   // idempotency key, if any
	Shard     uint32 `json:"-"`                   // where the key was routed
	Async     bool   `json:"-"`                   // it is acknowledged before it is committed
}

func (t Task) usage() api.FleetUsage {
	if t.Immediate {
		return api.FleetUsage{StoredBytes: t.Bytes}
	}
	return api.FleetUsage{WaitingTasks: 1, WaitingBytes: t.Bytes, StoredBytes: t.Bytes}
}

// Admission is the decision about some tasks of one fleet. The caller must call Finish.
type Admission struct {
	s *Service
	request
	response
	errs   []*api.Error
	repeat []bool
}

// retryAfter is the delay that a rejection suggests if it cannot be computed.
const retryAfter = time.Second

// Admit decides which tasks fit into a fleet's quota. If it cannot reach the arbiter, it rejects all of them.
func (s *Service) Admit(ctx context.Context, fleet string, tasks []Task) *Admission {
	a := &Admission{s: s, request: request{Fleet: fleet, Quota: s.of(fleet), Tasks: tasks}, errs: make([]*api.Error, len(tasks)), repeat: make([]bool, len(tasks))}
	if len(tasks) > 1 {
		a.findRepeats(ctx)
	}
	// Repeats go last. Otherwise they would take the room of the new tasks each time that a batch is sent again.
	var order []int
	q := request{Fleet: fleet, Quota: a.Quota}
	for _, repeat := range []bool{false, true} {
		q.Repeats = len(tasks) - len(order) // in the last round
		for i, t := range tasks {
			if a.repeat[i] == repeat {
				order, q.Tasks = append(order, i), append(q.Tasks, t)
			}
		}
	}
	if parent, ok := ctx.Value(parentKey{}).(*Parent); ok {
		parent.extend(&q)
		defer parent.note(&a.response)
	}
	r, err := route.QueryLeader(ctx, s.r, spec.ControlShard, route.MethodQuota, q, s.admitHere)
	a.response, a.Exceeded = r, make([]string, len(tasks))
	for k, i := range order {
		if err != nil {
			a.errs[i] = new(*problem.From(err))
		} else if a.Exceeded[i] = r.Exceeded[k]; a.Exceeded[i] != "" {
			a.errs[i] = a.rejection(i)
		}
	}
	if len(tasks) == 1 && a.errs[0] != nil {
		a.findRepeats(ctx)
	}
	return a
}

// findRepeats marks the tasks whose keys may be in use. It only reads, so a flood adds nothing to the raft log.
func (a *Admission) findRepeats(ctx context.Context) {
	byShard := map[uint32][]int{}
	for i, t := range a.Tasks {
		if t.Key != "" {
			byShard[t.Shard] = append(byShard[t.Shard], i)
		}
	}
	var wait contain.Group
	for shard, list := range byShard {
		wait.Go(func() {
			q := shardRequest{Shard: shard, Fleet: a.Fleet}
			for _, i := range list {
				q.Keys = append(q.Keys, a.Tasks[i].Key)
			}
			known, _ := route.QueryLeader(ctx, a.s.r, shard, route.MethodKnownKeys, q, a.s.keysHere) // after an error, any key may be in use
			for k, i := range list {
				a.repeat[i] = k >= len(known) || known[k]
			}
		})
	}
	wait.Wait()
}

func (a *Admission) rejection(i int) *api.Error {
	limit, after := "", int(retryAfter.Milliseconds())
	size, most := a.Tasks[i].Bytes, a.Quota.MaxWaitingBytes
	if a.Exceeded[i] == meter.StoredBytes {
		most = a.Quota.MaxStoredBytes
	}
	switch {
	case a.Exceeded[i] == meter.SubmitRate:
		limit, after = fmt.Sprintf("%g submissions per second", a.Quota.SubmitsPerSecond), a.RefillMillis
	case a.Exceeded[i] == meter.WaitingTasks:
		limit = fmt.Sprintf("%d waiting tasks", a.Quota.MaxWaitingTasks)
	case size > most:
		return problem.PayloadTooLarge("the task", int(size), int(most)). // waiting would not help
											WithHint("send a smaller task, or ask a cluster administrator to raise the byte quota of fleet %s with `quorate fleet put`", a.Fleet)
	case a.Exceeded[i] == meter.StoredBytes:
		e := problem.QuotaExceeded.Errorf("fleet %s has reached its quota of %d stored bytes", a.Fleet, most)
		e.After = after
		return e.WithHint("%s", a.s.storedHint(a.Fleet))
	default:
		limit = fmt.Sprintf("%d waiting bytes", most)
	}
	e := problem.QuotaExceeded.Errorf("fleet %s has reached its quota of %s", a.Fleet, limit)
	e.After = after
	return e
}

// Rejected returns the error for task i, or nil if it was admitted. If mayRepeat is true, the caller must look up
// the task's key, because a repeated request gets its original result.
func (a *Admission) Rejected(i int) (e *api.Error, mayRepeat bool) { return a.errs[i], a.repeat[i] }

// Finish records the rejections and tells the arbiter what became of the admitted tasks. The callback returns the
// result that the caller gets for task i.
func (a *Admission) Finish(ctx context.Context, operation string, result func(i int) (replayed bool, e *api.Error)) {
	if a.Arbiter == 0 {
		return
	}
	r, admitted := report{Fleet: a.Fleet, Steps: a.Steps, Grant: a.Grant}, false
	for i, t := range a.Tasks {
		replayed, e := result(i)
		if a.errs[i] != nil {
			if e == a.errs[i] {
				a.s.Meter.OverQuota(a.Fleet, api.CallerOf(ctx), operation, a.Exceeded[i], e)
			}
			continue
		}
		switch admitted = true; {
		case e != nil && e.Retry == api.RetrySameKey:
			r.Unknown = true
		case e != nil || replayed:
			r.Unused++
		case t.Async:
			r.Uncommitted = true
		}
	}
	switch {
	case !admitted:
	case a.Arbiter == a.s.r.ID.RaftID:
		a.s.reportHere(a.Arbiter, r)
	default:
		a.s.r.NotifyPeer(a.Arbiter, route.NotifyQuotaUsed, r)
	}
}

// The arbiter keeps a second account for a fleet's step values and files. It works like the first, with their size
// in the place of the waiting bytes.

// accountName returns the key of a fleet's account. No fleet's name has a control character.
func accountName(fleet string, steps bool) string {
	if steps {
		return fleet + "\x00steps"
	}
	return fleet
}

// LimitsSteps reports whether any fleet has a quota on step values and files. It costs one atomic load.
func (s *Service) LimitsSteps() bool { return s.forSteps.Load() }

// StoreSteps calls store if the fleet's quota has room for more bytes of step values or files.
func (s *Service) StoreSteps(ctx context.Context, fleet, operation string, bytes int64, store func() error) error {
	most := s.of(fleet).MaxStepBytes
	if most == 0 || bytes <= 0 {
		return store()
	}
	a := &Admission{s: s, errs: make([]*api.Error, 1),
		request: request{Fleet: fleet, Steps: true, Quota: api.FleetQuota{MaxWaitingBytes: most}, Tasks: []Task{{Bytes: bytes}}}}
	var err error
	if a.response, err = route.QueryLeader(ctx, s.r, spec.ControlShard, route.MethodQuota, a.request, s.admitHere); err != nil {
		return err
	}
	if a.Exceeded[0] == "" {
		err = store()
		a.Finish(ctx, operation, func(int) (bool, *api.Error) { return false, problem.FromOrNil(err) })
		return err
	}
	e := problem.QuotaExceeded.Errorf("fleet %s has reached its quota of %d bytes of step values and files", fleet, most)
	if e.After = int(retryAfter.Milliseconds()); bytes > most { // waiting would not help
		e = problem.StepTooLarge.Errorf("%d bytes exceed fleet %s's whole quota of %d bytes of step values and files", bytes, fleet, most)
	}
	e = e.WithHint("erase finished tasks or shorten their retention, or %s", s.raiseHint(fleet, "max-step-bytes"))
	s.Meter.OverQuota(fleet, api.CallerOf(ctx), operation, meter.StepBytes, e)
	return e
}
