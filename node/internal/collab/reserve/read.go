package reserve

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/repopath"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Poll intervals for callers that wait for a queued reservation.
const (
	localPollInterval  = 5 * time.Millisecond   // minimum time between checks of the local replica
	remotePollInterval = 200 * time.Millisecond // for a shard without a local replica
)

// getRequest requests one reservation and its conflicts. Either the ID field names an existing reservation,
// or the Not field describes a hypothetical one.
type getRequest struct {
	Shard uint32            `json:"shard"`
	ID    ledger.TaskID     `json:"id,omitzero"`
	Not   *task.Reservation `json:"not,omitempty"`

	Internals bool `json:"internals,omitempty"` // also read Stored and Behind; since format 6
}

type getResponse struct {
	Found bool                    `json:"found,omitempty"`
	Is    api.Reservation         `json:"is"`
	Waits []api.ReservationHolder `json:"waits,omitempty"`

	Stored *task.Reservation `json:"stored,omitempty"`
	Behind []ledger.TaskID   `json:"behind,omitempty"` // see task.Tasks.TasksBehind
}

func (n *Reserve) readLocal(ctx context.Context, q getRequest) (a getResponse, err error) {
	m, err := n.CurrentShard(ctx, q.Shard)
	if err != nil {
		return a, err
	}
	m.View(func(t *task.Tasks) {
		x, found := task.Reservation{}, false
		if q.Not != nil {
			x = *q.Not
			x.AskedMillis = t.NowMillis() + 1 // places the hypothetical reservation last in the queue
		} else if x, found = t.Reservation(q.ID); !found {
			return
		}
		bars, beside := t.Around(&x, maxConflictsListed)
		a.Found, a.Waits = found, holders(&x, bars)
		a.Is = render(&x)
		a.Is.WaitsFor, a.Is.Beside = a.Waits, holders(&x, beside)
		if q.Internals {
			a.Stored = &x
			a.Behind = t.TasksBehind(x.ID)
		}
	})
	return a, nil
}

// reservationID parses a reservation ID.
func (n *Reserve) reservationID(s string) (ledger.TaskID, error) {
	if len(s) > 0 && s[0] == 'r' {
		if id, err := ledger.ParseTaskID("t" + s[1:]); err == nil && id.Shard() != spec.ControlShard && id.Shard() < n.FoundingShards {
			return id, nil
		}
	}
	return ledger.TaskID{}, problem.NoReservation(s)
}

// Reservation returns a reservation, first waiting for it to be granted for at most the given duration.
func (n *Reserve) Reservation(ctx context.Context, id string, wait time.Duration) (api.Reservation, error) {
	rid, err := n.reservationID(id)
	if err != nil {
		return api.Reservation{}, err
	}
	if err := n.Upgraded(ctx, "reservations"); err != nil {
		return api.Reservation{}, err
	}
	return n.await(ctx, rid, wait)
}

// await reads a reservation from its shard's leader once the reservation is granted or the wait duration expires.
func (n *Reserve) await(ctx context.Context, id ledger.TaskID, wait time.Duration) (api.Reservation, error) {
	end := time.NewTimer(max(wait, 0))
	defer end.Stop()
	over := wait <= 0
	for {
		q := getRequest{Shard: id.Shard(), ID: id}
		a, err := route.Read(ctx, n.Router, q.Shard, route.MethodReservation, q, n.readLocal)
		switch {
		case err != nil:
			return api.Reservation{}, problem.From(err)
		case !a.Found:
			return api.Reservation{}, problem.NoReservation((&task.Reservation{ID: id}).Text())
		case over || a.Is.State == api.ReservationHeld:
			a.Is.WaitsFor, a.Is.Beside = redactOtherFleets(ctx, a.Is.WaitsFor), redactOtherFleets(ctx, a.Is.Beside)
			return a.Is, nil
		}
		over = !n.awaitGrant(ctx, id, end.C)
	}
}

// awaitGrant waits until the local replica shows a queued reservation as granted or gone. Without a
// local replica, it sleeps for remotePollInterval. It returns false if the wait was cut short.
func (n *Reserve) awaitGrant(ctx context.Context, id ledger.TaskID, end <-chan time.Time) bool {
	for {
		m, pause := n.TaskShard(id.Shard()), remotePollInterval
		if m != nil {
			pause = localPollInterval
			news := m.Reserved.News.Next()
			moved := false
			m.View(func(t *task.Tasks) {
				x, found := t.Reservation(id)
				moved = !found || x.Usable()
			})
			if moved {
				return true
			}
			if !n.sleep(ctx, news, end) {
				return false
			}
		}
		rest := make(chan struct{})
		t := time.AfterFunc(pause, func() { close(rest) })
		if !n.sleep(ctx, rest, end) {
			t.Stop()
			return false
		}
		if m == nil {
			return true // the caller rereads from the leader
		}
	}
}

// sleep waits for a signal on the news channel. It returns false on timeout, cancellation or shutdown.
func (n *Reserve) sleep(ctx context.Context, news <-chan struct{}, end <-chan time.Time) bool {
	select {
	case <-news:
		return true
	case <-end:
	case <-ctx.Done():
	case <-n.Leaving:
	}
	return false
}

// listRequest asks a node for the reservations in the listed shards. The node covers only those that it leads.
type listRequest struct {
	Shards     []uint32      `json:"shards"`
	After      ledger.TaskID `json:"after,omitzero"`
	Limit      int           `json:"limit"`
	Fleet      string        `json:"fleet,omitempty"`
	Agent      string        `json:"agent,omitempty"`
	Session    string        `json:"session,omitempty"`
	Repository string        `json:"repository,omitempty"`
	Name       string        `json:"name,omitempty"`
	Path       string        `json:"path,omitempty"` // normalized path key
	Task       ledger.TaskID `json:"task,omitzero"`
	State      string        `json:"state,omitempty"`
	Hidden     []string      `json:"hidden,omitempty"` // fleets to omit
}

type listResponse struct {
	Led  []uint32           `json:"led,omitempty"` // shards that List covers
	List []task.Reservation `json:"list,omitempty"`
	More bool               `json:"more,omitempty"`
}

func (q *listRequest) selects(x *task.Reservation) bool {
	is := func(want, has string) bool { return want == "" || want == has }
	return is(q.Fleet, x.Fleet) && !slices.Contains(q.Hidden, x.Fleet) && is(q.Agent, x.Agent) && is(q.Session, x.Session) && is(q.Repository, x.Repository) &&
		(q.Task.IsZero() || q.Task == x.Task) && (q.Name == "" || x.Repository == "" && x.Things[0].Name == q.Name) &&
		(q.State == "" || (q.State == api.ReservationHeld) == x.Usable()) &&
		(q.Path == "" || x.Repository != "" && slices.ContainsFunc(x.Things, func(t task.Thing) bool { return task.Overlap(t.Key, q.Path) }))
}

func (n *Reserve) listHere(ctx context.Context, q listRequest) (a listResponse, err error) {
	for _, shard := range q.Shards {
		if leader, _ := n.Leaders.Of(shard); leader == n.ID.RaftID && n.TaskShard(shard) != nil {
			a.Led = append(a.Led, shard)
		}
	}
	var mu sync.Mutex
	var wait contain.Group
	for _, shard := range a.Led {
		wait.Go(func() {
			var list []task.Reservation
			var more bool
			e := n.Barrier(ctx, shard)
			if e == nil { // outside mu, so that a busy shard does not hold up the others
				n.TaskShard(shard).View(func(t *task.Tasks) { list, more = t.Reservations(q.After, q.Limit, q.selects) })
			}
			mu.Lock()
			defer mu.Unlock()
			if e != nil {
				err = e
			}
			a.List, a.More = append(a.List, list...), a.More || more
		})
	}
	wait.Wait()
	if err != nil {
		return listResponse{}, err
	}
	a.List, a.More = first(a.List, q.Limit, a.More)
	return a, nil
}

// first sorts reservations by ID and keeps at most limit of them. It also reports whether more exist.
func first(list []task.Reservation, limit int, more bool) ([]task.Reservation, bool) {
	slices.SortFunc(list, func(a, b task.Reservation) int { return a.ID.Compare(b.ID) })
	if len(list) > limit {
		return list[:limit:limit], true
	}
	return list, more
}

// list collects the matching reservations from the leaders of q.Shards, except those of fleets that are
// hidden from the caller.
func (n *Reserve) list(ctx context.Context, q listRequest) (list []task.Reservation, more bool, err error) {
	if err := n.Upgraded(ctx, "reservations"); err != nil {
		return nil, false, err
	}
	q.Hidden = api.CallerOf(ctx).Hidden()
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	for {
		_, changed := n.Leaders.Of(q.Shards[0])
		var mu sync.Mutex
		var wait contain.Group
		led := map[uint32]bool{}
		take := func(a listResponse, err error) {
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				return // the next round retries
			}
			fresh := a.List[:0]
			for _, x := range a.List {
				if !led[x.ID.Shard()] {
					fresh = append(fresh, x)
				}
			}
			for _, s := range a.Led {
				led[s] = true
			}
			list, more = append(list, fresh...), more || a.More
		}
		wait.Go(func() { take(n.listHere(ctx, q)) })
		for _, x := range n.Others() {
			wait.Go(func() {
				take(route.CallPeer[listRequest, listResponse](ctx, n.Router, x.RaftID, route.MethodReservations, q))
			})
		}
		wait.Wait()
		q.Shards = slices.DeleteFunc(slices.Clone(q.Shards), func(s uint32) bool { return led[s] })
		if len(q.Shards) == 0 {
			list, more = first(list, q.Limit, more)
			return list, more, nil
		}
		if !n.Pause(ctx, changed) {
			return nil, false, n.NoLeader(q.Shards[0])
		}
	}
}

// parseFilter validates a filter and converts it to a list request.
func (n *Reserve) parseFilter(f *api.ReservationFilter) (q listRequest, err error) {
	q = listRequest{Fleet: f.FleetID, Agent: f.AgentID, Session: f.SessionID, Name: f.Name, State: f.State, Limit: api.MaxPage}
	if f.State != "" && f.State != api.ReservationHeld && f.State != api.ReservationWaiting {
		return q, problem.InvalidReservation.Errorf("state %.64q: want held or waiting", f.State)
	}
	if f.TaskID != "" {
		if q.Task, err = n.TaskID(f.TaskID); err != nil {
			return q, err
		}
	}
	if f.Path != "" {
		paths, err := repopath.Paths([]string{f.Path})
		if err != nil || len(paths) != 1 {
			return q, problem.InvalidReservation.Errorf("path %.200q must be a single valid path", f.Path)
		}
		q.Path = paths[0].Key
	}
	if f.Repository != "" {
		if q.Repository, err = repopath.Repository(f.Repository); err != nil {
			return q, problem.InvalidReservation.Errorf("repository, %v", err)
		}
	}
	switch {
	case q.Repository != "":
		q.Shards = []uint32{n.shardOf("", repositoryKey(q.Repository), true)}
	case f.FleetID != "" && f.Name != "":
		q.Shards = []uint32{n.shardOf(f.FleetID, nameKey(f.Name), false)}
	default:
		for s := uint32(1); s < n.FoundingShards; s++ {
			q.Shards = append(q.Shards, s)
		}
	}
	return q, nil
}

// Reservations lists reservations by ID.
func (n *Reserve) Reservations(ctx context.Context, f api.ReservationFilter) (api.ReservationPage, error) {
	page := api.ReservationPage{Reservations: []api.Reservation{}}
	q, err := n.parseFilter(&f)
	if err != nil {
		return page, err
	}
	if q.Limit, err = problem.PageLimit(f.Limit); err != nil {
		return page, err
	}
	from, err := problem.OpenCursor(n.CursorKey, "reservations", f.Cursor)
	if err != nil {
		return page, err
	}
	copy(q.After[:], from.After)
	list, more, err := n.list(ctx, q)
	if err != nil {
		return page, err
	}
	for i := range list {
		page.Reservations = append(page.Reservations, render(&list[i]))
	}
	if more {
		last := list[len(list)-1].ID
		page.NextCursor = problem.Cursor{Kind: "reservations", After: last[:]}.Seal(n.CursorKey)
	}
	return page, nil
}

// render converts a reservation to its API form.
func render(x *task.Reservation) api.Reservation {
	out := api.Reservation{ReservationID: x.Text(), State: state(x), AgentID: x.Agent, FleetID: x.Fleet, Repository: x.Repository, Tree: x.Tree,
		Mode: api.ModeExclusive, SessionID: x.Session, Reason: x.Reason, Epoch: x.Epoch, AskedAt: spec.TimePtr(x.AskedMillis),
		HeldAt: spec.TimePtr(x.HeldMillis), EndsAt: spec.TimePtr(x.EndMillis)}
	if x.Lent { // its task waits until the borrowers return it, with a new epoch
		out.Epoch = 0
		out.HeldAt = nil
	}
	if x.Shared {
		out.Mode = api.ModeShared
	}
	if !x.Task.IsZero() {
		out.TaskID = x.Task.String()
	}
	if x.Repository == "" {
		out.Name = x.Things[0].Name
		return out
	}
	out.Paths = make([]string, len(x.Things))
	for i := range x.Things {
		out.Paths[i] = x.Things[i].Name
	}
	return out
}

func state(x *task.Reservation) string {
	if x.Usable() {
		return api.ReservationHeld
	}
	return api.ReservationWaiting
}

// holders converts to API form the reservations in list, which overlap the given reservation.
func holders(of *task.Reservation, list []task.Reservation) (out []api.ReservationHolder) {
	for i := range list {
		x := &list[i]
		h := api.ReservationHolder{OtherFleet: x.Fleet != of.Fleet, ReservationID: x.Text(), State: state(x), AgentID: x.Agent, Tree: x.Tree, Reason: x.Reason, EndsAt: spec.TimePtr(x.EndMillis)}
		if !x.Task.IsZero() {
			h.TaskID = x.Task.String()
		}
		out = append(out, h)
	}
	return out
}

// ofOtherFleet is shown in place of the ID of an agent that the caller may not see.
const ofOtherFleet = "(of another fleet)"

// redactOtherFleets redacts other fleets' reservations for a caller that may not access every fleet. Only their
// state and expiry remain visible.
func redactOtherFleets(ctx context.Context, list []api.ReservationHolder) []api.ReservationHolder {
	if !api.CallerOf(ctx).Confined() {
		return list
	}
	for i := range list {
		if h := &list[i]; h.OtherFleet {
			*h = api.ReservationHolder{State: h.State, AgentID: ofOtherFleet, OtherFleet: true, EndsAt: h.EndsAt}
		}
	}
	return list
}
