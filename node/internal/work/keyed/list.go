package keyed

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxListReads limits the reads for one page, because other fleets' keys may fill a shard.
const maxListReads = 2 * ledger.MaxTaskShards

type listRequest struct {
	Shard      uint32 `json:"shard"`
	Fleet      string `json:"fleet"`
	Capability string `json:"capability,omitempty"`
	After      []byte `json:"after,omitempty"`
	Limit      int    `json:"limit"`
}

type listResponse struct {
	Keys []api.KeyedState `json:"keys"`
	Next []byte           `json:"next,omitempty"` // nil at the end of the shard
}

// List returns a page of a fleet's keys, ordered by shard and hash.
func (s *Service) List(ctx context.Context, f api.KeyedFilter) (api.KeyedPage, error) {
	page := api.KeyedPage{Keys: []api.KeyedState{}}
	if e := checkCapability(f.Capability); e != nil && f.Capability != "" {
		return page, e
	}
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return page, err
	}
	cursor, err := problem.OpenCursor(s.router.CursorKey, "keys", f.Cursor)
	if err != nil || s.router.FormatOf(spec.ControlShard) < ledger.Format5 {
		return page, err
	}
	cursor.Shard = max(cursor.Shard, 1)
	for reads := 0; cursor.Shard < s.router.Shards(); reads++ {
		if len(page.Keys) == limit || reads == maxListReads {
			page.NextCursor = cursor.Seal(s.router.CursorKey)
			break
		}
		q := listRequest{Shard: cursor.Shard, Fleet: cmp.Or(f.FleetID, api.DefaultFleet), Capability: f.Capability, After: cursor.After, Limit: limit - len(page.Keys)}
		found, err := route.Read(ctx, s.router, q.Shard, route.MethodKeyedList, q, s.listHere)
		if err != nil {
			return page, err
		}
		page.Keys = append(page.Keys, found.Keys...)
		cursor.After = found.Next
		if found.Next == nil {
			cursor.Shard++
		}
	}
	return page, nil
}

// HasKeys reports whether a fleet has a key.
func (s *Service) HasKeys(ctx context.Context, fleet string) (bool, error) {
	for f := (api.KeyedFilter{FleetID: fleet, Limit: 1}); ; {
		page, err := s.List(ctx, f)
		f.Cursor = page.NextCursor
		if err != nil || len(page.Keys) > 0 || f.Cursor == "" {
			return len(page.Keys) > 0, err
		}
	}
}

func (s *Service) listHere(ctx context.Context, q listRequest) (out listResponse, err error) {
	m, err := s.router.CurrentShard(ctx, q.Shard)
	if err != nil {
		return out, err
	}
	var keys []task.KeyInfo
	var after, next task.KeyHash
	copy(after[:], q.After)
	now := s.router.LedgerMillis()
	m.View(func(t *task.Tasks) { keys, next, err = t.Keys(q.Fleet, q.Capability, after, q.Limit, now) })
	if err != nil {
		return out, problem.Internal(err)
	}
	for i := range keys {
		out.Keys = append(out.Keys, render(&keys[i]))
	}
	if next != (task.KeyHash{}) {
		out.Next = next[:]
	}
	return out, nil
}
