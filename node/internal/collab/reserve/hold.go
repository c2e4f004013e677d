package reserve

import (
	"cmp"
	"context"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/repopath"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of reservations.
const (
	DefaultTTL         = 10 * time.Minute
	MaxReasonBytes     = 1 << 10
	maxConflictsListed = 16 // conflicting reservations listed in a response
)

// Hold requests each reservation independently and waits, for at most the given duration, until the queued
// ones are granted. The results are in request order.
func (n *Reserve) Hold(ctx context.Context, list []api.NewReservation, wait time.Duration) ([]api.Reservation, error) {
	if len(list) > api.MaxBatch {
		return nil, problem.BatchTooLarge.Errorf("the request has %d reservations; the limit is %d", len(list), api.MaxBatch)
	}
	if err := n.Upgraded(ctx, "reservations"); err != nil {
		return nil, err
	}
	asked := time.Now()
	out := make([]api.Reservation, len(list))
	cmds := make([]ledger.Command, len(list))
	rules := map[string]control.Strictness{}
	for i := range list {
		c, e := n.parse(&list[i])
		if e == nil {
			e = n.fleets.Admit(ctx, c.Fleet)
		}
		if e != nil {
			out[i].Error = e
			continue
		}
		is, known := rules[c.Fleet]
		if !known {
			n.Control.View(func(x *control.Control) { is = x.StrictnessOf(c.Fleet) })
			rules[c.Fleet] = is
		}
		c.Strict, c.Across, cmds[i] = is.Strict, is.Across && c.Repository != "", c
	}
	n.checkTasks(ctx, list, cmds, out)
	now := n.LedgerMillis()
	var mu sync.Mutex
	var look []int // indexes of the results that need a follow-up read
	n.Decide(ctx, cmds, func(i int) uint32 { return cmds[i].(*task.Reserve).ID.Shard() }, func(i int, a route.CommandResult) {
		more := n.answer(&out[i], cmds[i].(*task.Reserve), a, now)
		mu.Lock()
		defer mu.Unlock()
		if more {
			look = append(look, i)
		}
	})
	if len(look) == 0 {
		return out, nil
	}
	if err := n.complete(ctx, out, cmds, look, wait-time.Since(asked)); err != nil {
		return out, err
	}
	return out, n.withdrawStalledReplays(ctx, list, out)
}

// answer fills in the result of one request, and reports whether it needs a follow-up read.
func (n *Reserve) answer(out *api.Reservation, c *task.Reserve, a route.CommandResult, now int64) (more bool) {
	if a.Err != nil {
		out.Error = problem.From(a.Err)
		return false
	}
	x := &c.Reservation
	switch a.Outcome.Code {
	case ledger.OK, ledger.InLine:
		x.ID, x.Epoch, x.AskedMillis, x.EndMillis = a.Outcome.ID, a.Outcome.Epoch, now, now+x.Millis
		if x.Held() {
			x.HeldMillis = now
		}
		*out = render(x)
		return a.Outcome.Code == ledger.InLine || a.Outcome.Replayed || a.Outcome.Detail != ""
	case ledger.UpgradeNotFinished:
		out.Error = problem.UpgradeNotFinished("this reservation")
		return false
	case ledger.Reserved:
		return true
	}
	out.Error = problem.RefusedReservation(a.Outcome, x.Text())
	return false
}

// complete asks the shard leaders for the details that command outcomes lack: conflicting reservations and
// grant times. It waits for queued reservations for at most the given duration.
func (n *Reserve) complete(ctx context.Context, out []api.Reservation, cmds []ledger.Command, look []int, wait time.Duration) error {
	for _, i := range look {
		c := cmds[i].(*task.Reserve)
		if out[i].ReservationID != "" {
			continue
		}
		q := getRequest{Shard: c.ID.Shard(), Not: &c.Reservation}
		a, err := route.OnLeader(ctx, n.Router, q.Shard, route.MethodReservation, q, n.readLocal)
		if err != nil {
			return err
		}
		out[i].Error = problem.ReservedBy(redactOtherFleets(ctx, a.Waits))
	}
	until := time.Now().Add(wait)
	for _, i := range look {
		if out[i].ReservationID == "" {
			continue
		}
		r, err := n.await(ctx, cmds[i].(*task.Reserve).ID, time.Until(until))
		if err != nil {
			e := problem.From(err)
			if e.Code != "reservation_not_found" { // not found means that it was released in the meantime
				return err
			}
			out[i] = api.Reservation{Error: e}
			continue
		}
		out[i] = r
	}
	return nil
}

// parse validates a request and converts it to a command.
func (n *Reserve) parse(in *api.NewReservation) (*task.Reserve, *api.Error) {
	c := &task.Reserve{Now: in.NoWait}
	x := &c.Reservation
	*x = task.Reservation{Fleet: in.FleetID, Tree: in.Tree, Agent: in.AgentID, Session: in.SessionID, Reason: in.Reason}
	x.Fleet = cmp.Or(x.Fleet, api.DefaultFleet)
	if e := checkNames(in, x.Fleet); e != nil {
		return nil, e
	}
	var e *api.Error
	if x.Millis, e = millis(in.TTLSeconds); e != nil {
		return nil, e
	}
	switch in.Mode {
	case "", api.ModeExclusive:
	case api.ModeShared:
		x.Shared = true
	default:
		return nil, problem.InvalidReservation.Errorf("mode %.64q: want exclusive or shared", in.Mode)
	}
	if in.TaskID != "" {
		id, err := n.TaskID(in.TaskID)
		if err != nil {
			return nil, problem.From(err)
		}
		x.Task = id
	}
	if e := n.parseBlock(in, x); e != nil {
		return nil, e
	}
	key, e := parseResources(in, x)
	if e != nil {
		return nil, e
	}
	x.ID = ledger.NewTaskID(n.shardOf(x.Fleet, key, x.Repository != ""), n.LedgerMillis(), n.Random())
	if n.Trust != nil {
		x.Trust = uint32(math.Round(n.Trust(x.Agent) * 1000))
	}
	return c, nil
}

func checkNames(in *api.NewReservation, fleet string) *api.Error {
	if in.AgentID == "" {
		return problem.InvalidReservation.Errorf("agent_id is required")
	}
	for _, f := range [...]struct{ field, name string }{{"agent_id", in.AgentID}, {"fleet_id", fleet}, {"session_id", in.SessionID}, {"name", in.Name}, {"tree", in.Tree}, {"block", in.Block}} {
		if len(f.name) > spec.MaxNameBytes {
			return problem.InvalidReservation.Errorf("%s has %d bytes; the limit is %d", f.field, len(f.name), spec.MaxNameBytes)
		}
		if e := spec.CheckNames(f.field, f.name); e != nil {
			return e
		}
		if f2 := text.Name(f.name); f2 != nil {
			return problem.InvalidReservation.Errorf("%s, %v", f.field, f2)
		}
	}
	if len(in.Reason) > MaxReasonBytes {
		return problem.InvalidReservation.Errorf("reason has %d bytes; the limit is %d", len(in.Reason), MaxReasonBytes)
	}
	if f := text.UTF8(in.Reason); f != nil {
		return problem.InvalidReservation.Errorf("reason, %v", f)
	}
	return nil
}

func millis(seconds float64) (int64, *api.Error) {
	if seconds == 0 {
		return DefaultTTL.Milliseconds(), nil
	}
	if !spec.Between(seconds, spec.MinLease, spec.MaxLease) {
		return 0, problem.InvalidReservation.Errorf("ttl_seconds %g must be between %g and %g", seconds, spec.MinLease.Seconds(), spec.MaxLease.Seconds())
	}
	return int64(seconds * 1000), nil
}

// parseResources normalizes the requested name or paths into x, and returns the key that selects the shard.
func parseResources(in *api.NewReservation, x *task.Reservation) (key string, e *api.Error) {
	if in.Name != "" {
		if in.Repository != "" || len(in.Paths) > 0 || in.Tree != "" {
			return "", problem.InvalidReservation.Errorf("name cannot be combined with repository, paths or tree")
		}
		x.Things = []task.Thing{{Name: in.Name, Key: in.Name}}
		return nameKey(in.Name), nil
	}
	if in.Repository == "" || len(in.Paths) == 0 {
		return "", problem.InvalidReservation.Errorf("either name, or repository and paths, is required")
	}
	repository, err := repopath.Repository(in.Repository)
	if err != nil {
		return "", problem.InvalidReservation.Errorf("repository, %v", err)
	}
	if e := spec.CheckNames("repository", repository); e != nil {
		return "", e
	}
	paths, err := repopath.Paths(in.Paths)
	if err != nil {
		return "", problem.InvalidReservation.Errorf("%v", err)
	}
	patterns := 0
	x.Repository, x.Things = repository, make([]task.Thing, len(paths))
	for i, p := range paths {
		x.Things[i] = task.Thing(p)
		if e := spec.CheckNames("paths", p.Name); e != nil {
			return "", e
		}
		if strings.ContainsAny(p.Key, "*?") {
			patterns++
		}
	}
	if patterns > task.MaxPatterns {
		return "", problem.InvalidReservation.Errorf("%d paths have wildcards; the limit is %d", patterns, task.MaxPatterns)
	}
	return repositoryKey(repository), nil
}

// repositoryKey and nameKey return shard keys. The keys must never change, because epochs increase only
// within a shard.
func repositoryKey(repository string) string { return "repository\x00" + repository }
func nameKey(name string) string             { return "name\x00" + name }

// shardOf returns the shard that owns a key. A repository's shard does not depend on the fleet,
// because fleets can share a repository.
func (n *Reserve) shardOf(fleet, key string, repository bool) uint32 {
	if repository {
		fleet = ""
	}
	return n.HomeShard(fleet, key)
}
