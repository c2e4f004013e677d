package handoff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// handoffID is a parsed handoff ID.
type handoffID struct {
	Task   ledger.TaskID `json:"task"`
	Number uint32        `json:"number"`
}

func (n *Handoffs) parse(id string) (x handoffID, err error) {
	task, number, ok := strings.Cut(id, "-")
	k, bad := strconv.ParseUint(number, 10, 32)
	if !ok || bad != nil {
		return x, problem.NoHandoff(id)
	}
	x.Task, err = n.TaskID(task)
	if err != nil && problem.From(err).Retry == api.RetryNo {
		return x, problem.NoHandoff(id)
	}
	x.Number = uint32(k)
	return x, err
}

func (x *handoffID) String() string { return task.HandoffID(x.Task, x.Number) }

// Handoff returns a handoff. If its offer is still open, Handoff first waits for a change of state, for at
// most the given duration.
func (n *Handoffs) Handoff(ctx context.Context, id string, wait time.Duration) (api.Handoff, error) {
	x, err := n.parse(id)
	if err != nil {
		return api.Handoff{}, err
	}
	next, stop := n.notifiers.subscribe(x.String())
	defer stop()
	timer := time.NewTimer(min(wait, lease.MaxWait))
	defer timer.Stop()
	first := ""
	for {
		news := next()
		h, err := n.read(ctx, x)
		if first == "" {
			first = h.State
		}
		if err != nil || wait <= 0 || h.State != first || !h.Open() || !n.await(ctx, news, timer.C) {
			return h, err
		}
	}
}

// await waits for a notification, or for pollInterval at most. It returns false if the timeout has
// expired, ctx is done or the node is closing.
func (n *Handoffs) await(ctx context.Context, news <-chan struct{}, over <-chan time.Time) bool {
	again := time.NewTimer(pollInterval)
	defer again.Stop()
	select {
	case <-news:
	case <-again.C:
	case <-over:
		return false
	case <-ctx.Done():
		return false
	case <-n.Ctx.Done():
		return false
	}
	return !n.Closing()
}

func (n *Handoffs) read(ctx context.Context, x handoffID) (api.Handoff, error) {
	return route.Read(ctx, n.Router, x.Task.Shard(), route.MethodHandoff, x, n.handoffHere)
}

func (n *Handoffs) handoffHere(ctx context.Context, x handoffID) (api.Handoff, error) {
	m, err := n.CurrentShard(ctx, x.Task.Shard())
	if err != nil {
		return api.Handoff{}, err
	}
	t, ok, err := m.Peek(x.Task)
	if err != nil {
		return api.Handoff{}, problem.Internal(err)
	}
	if !ok || t.Txn.Handoff(x.Number) == nil {
		return api.Handoff{}, problem.NoHandoff(x.String())
	}
	return spec.RenderHandoff(spec.BriefOf(&t), t.Txn.Handoff(x.Number), true), nil
}

// listRequest requests the handoffs of unfinished tasks from shard leaders.
type listRequest struct {
	Shards  []uint32          `json:"shards"`
	For     string            `json:"for,omitempty"` // selects the open offers to this receiver, with their handoff contexts
	Filter  api.HandoffFilter `json:"filter"`
	Barrier bool              `json:"barrier,omitempty"`
	Hidden  []string          `json:"hidden,omitempty"` // fleets to leave out
}

func (q *listRequest) selects(b *task.Brief, h *task.Handoff) bool {
	f := &q.Filter
	return !slices.Contains(q.Hidden, b.Fleet) && (q.For == "" || h.State.Open() && h.To == q.For) && (f.AgentID == "" || f.AgentID == h.From || f.AgentID == h.To) &&
		(f.FleetID == "" || f.FleetID == b.Fleet) && (f.Key == "" || f.Key == h.Key) && (f.State == "" || f.State == h.State.String())
}

func (n *Handoffs) handoffsHere(ctx context.Context, q listRequest) ([]api.Handoff, error) {
	out := []api.Handoff{}
	for _, shard := range q.Shards {
		m := n.TaskShard(shard)
		if leader, _ := n.Leaders.Of(shard); m == nil || leader != n.ID.RaftID {
			return nil, problem.ErrNotLeader
		}
		if q.Barrier {
			if err := n.Barrier(ctx, shard); err != nil {
				return nil, err
			}
		}
		m.View(func(t *task.Tasks) {
			t.Handed(func(b task.Brief, list []task.Handoff) {
				for i := range list {
					if len(out) <= q.Filter.Limit && q.selects(&b, &list[i]) {
						out = append(out, spec.RenderHandoff(&b, &list[i], q.For != ""))
					}
				}
			})
		})
	}
	return out, nil
}

// gather queries the leaders of all shards with one RPC per node. It retries the shards whose
// leader has changed.
func (n *Handoffs) gather(ctx context.Context, q listRequest) (list []api.Handoff, err error) {
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	for shard := uint32(1); shard < n.Shards(); shard++ {
		q.Shards = append(q.Shards, shard)
	}
	for {
		got, left, err := n.queryLeaders(ctx, q)
		list = append(list, got...)
		if err != nil {
			return nil, err
		}
		if q.Shards = left; len(left) == 0 {
			break
		}
		if !n.Pause(ctx, nil) {
			return nil, n.NoLeader(left[0])
		}
	}
	slices.SortFunc(list, func(a, b api.Handoff) int {
		return cmp.Or(a.OfferedAt.Compare(b.OfferedAt), strings.Compare(a.HandoffID, b.HandoffID))
	})
	return list, nil
}

// queryLeaders queries each shard's leader once. The result left lists the shards whose leader has changed or
// is unknown.
func (n *Handoffs) queryLeaders(ctx context.Context, q listRequest) (list []api.Handoff, left []uint32, err error) {
	byNode := map[uint64][]uint32{}
	for _, shard := range q.Shards {
		id, _ := n.Leaders.Of(shard)
		byNode[id] = append(byNode[id], shard)
	}
	var mu sync.Mutex // guards list, left and err
	var wait contain.Group
	for id, shards := range byNode {
		mine := q
		mine.Shards = shards
		wait.Go(func() {
			got, failed := []api.Handoff(nil), problem.ErrNotLeader
			switch id {
			case 0:
			case n.ID.RaftID:
				got, failed = n.handoffsHere(ctx, mine)
			default:
				got, failed = route.CallPeer[listRequest, []api.Handoff](ctx, n.Router, id, route.MethodHandoffs, mine)
			}
			mu.Lock()
			defer mu.Unlock()
			var refused *api.Error
			switch {
			case failed == nil:
				list = append(list, got...)
			case errors.As(failed, &refused):
				err = failed
			default:
				left = append(left, shards...)
			}
		})
	}
	wait.Wait()
	return list, left, err
}

// Handoffs lists the handoffs of unfinished tasks, or all handoffs of one task.
func (n *Handoffs) Handoffs(ctx context.Context, f api.HandoffFilter) (api.HandoffList, error) {
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return api.HandoffList{}, err
	}
	f.Limit = limit
	var list []api.Handoff
	if f.TaskID == "" {
		list, err = n.gather(ctx, listRequest{Filter: f, Barrier: true, Hidden: api.CallerOf(ctx).Hidden()})
	} else {
		list, err = n.ofTask(ctx, f)
	}
	if list == nil {
		list = []api.Handoff{}
	}
	return api.HandoffList{Handoffs: list[:min(limit, len(list))], More: len(list) > limit}, err
}

func (n *Handoffs) ofTask(ctx context.Context, f api.HandoffFilter) (list []api.Handoff, err error) {
	t, err := n.tasks.Task(ctx, f.TaskID, 0)
	if err != nil {
		return nil, err
	}
	if !api.CallerOf(ctx).Sees(t.FleetID) {
		return nil, problem.NoTask(f.TaskID)
	}
	for _, h := range t.Handoffs {
		if (f.AgentID == "" || f.AgentID == h.From || f.AgentID == h.To) && (f.FleetID == "" || f.FleetID == t.FleetID) &&
			(f.Key == "" || f.Key == h.Key) && (f.State == "" || f.State == h.State) {
			list = append(list, h)
		}
	}
	return list, nil
}

// MaxMessages is the maximum number of messages in an inbox response, about a megabyte with handoff
// contexts.
const MaxMessages = 16

// Inbox lists the pending offers and messages of an agent or person. If the seen argument is the token from
// the previous response, Inbox blocks until the contents change or the wait duration expires.
func (n *Handoffs) Inbox(ctx context.Context, who, seen string, wait time.Duration) (api.Inbox, error) {
	next, stop := n.notifiers.subscribe(who)
	defer stop()
	n.markAlive(who)
	timer := time.NewTimer(min(wait, lease.MaxWait))
	defer timer.Stop()
	for {
		news := next()
		letters, err := n.messages.Waiting(ctx, who, MaxMessages+1)
		if err != nil {
			return api.Inbox{}, err
		}
		offers, err := n.gather(ctx, listRequest{For: who, Filter: api.HandoffFilter{Limit: MaxMessages}})
		if err != nil {
			return api.Inbox{}, err
		}
		box := inboxOf(offers, letters)
		if wait <= 0 || box.Seen != seen || !n.await(ctx, news, timer.C) {
			return box, nil
		}
	}
}

// markAlive records that the named agent is alive. It does nothing if no such agent is registered.
func (n *Handoffs) markAlive(who string) {
	known := false
	n.Control.View(func(c *control.Control) { _, known = c.Agent(who) })
	if known {
		n.directory.Tracker.Seen(who)
	}
}

// inboxOf merges offers and other messages into an inbox, oldest first.
func inboxOf(offers []api.Handoff, list []api.Message) api.Inbox {
	for i := range offers {
		h := &offers[i]
		list = append(list, api.Message{MessageID: h.HandoffID, Kind: api.MessageHandoff, From: h.From, SentAt: h.OfferedAt, Handoff: h})
	}
	slices.SortStableFunc(list, func(a, b api.Message) int { return a.SentAt.Compare(b.SentAt) })
	box := api.Inbox{Messages: append([]api.Message{}, list[:min(len(list), MaxMessages)]...), More: len(list) > MaxMessages}
	sum := fnv.New64a()
	for i := range box.Messages {
		m := &box.Messages[i]
		fmt.Fprintln(sum, m.MessageID)
		if m.Handoff != nil {
			fmt.Fprintln(sum, m.Handoff.State, m.Handoff.ChangedAt.UnixMilli())
		}
	}
	if len(box.Messages) > 0 {
		box.Seen = strconv.FormatUint(sum.Sum64(), 36)
	}
	return box
}
