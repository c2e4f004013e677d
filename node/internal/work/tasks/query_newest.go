package tasks

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
)

// last returns the most recent tasks in one page, newest first. It returns fewer than the filter's Last if
// their payloads exceed the page size.
func (q *query) last(ctx context.Context) (api.TaskPage, error) {
	if err := q.service.Upgraded(ctx, "listing the newest tasks"); err != nil {
		return api.TaskPage{Tasks: []api.Task{}}, err
	}
	page, _, err := q.gather(ctx, listRequest{Filter: q.filter, Hidden: q.hidden})
	slices.SortStableFunc(page.Tasks, func(a, b api.Task) int {
		return cmp.Or(b.CreatedAt.Compare(a.CreatedAt), cmp.Compare(b.TaskID, a.TaskID))
	})
	page.Tasks = page.Tasks[:fitting(page.Tasks, q.filter.Last)]
	return page, err
}

// newest returns the next page in descending order of compareAge. One ID is then a position in every shard, also in
// one that is added later.
func (q *query) newest(ctx context.Context, limit int) (api.TaskPage, error) {
	r := listRequest{Filter: q.filter, Hidden: q.hidden}
	r.Filter.Last = limit + 1 // one more shows whether a page follows
	if hasText(&q.filter) {
		r.Budget = max(scanBudget/int(q.service.Shards()), 1)
	}
	page, reached, err := q.gather(ctx, r)
	if err != nil {
		return page, err
	}
	page.Tasks = slices.DeleteFunc(page.Tasks, func(t api.Task) bool { return compareAge(idOf(t.TaskID), reached) < 0 })
	slices.SortStableFunc(page.Tasks, func(a, b api.Task) int { return compareAge(idOf(b.TaskID), idOf(a.TaskID)) })
	if fit := fitting(page.Tasks, limit); fit < len(page.Tasks) {
		page.Tasks = page.Tasks[:fit]
		reached = idOf(page.Tasks[fit-1].TaskID)
	} else if r.Budget > 0 && !reached.IsZero() && fit < limit {
		page.Progress = q.progress(ctx)
	}
	if !reached.IsZero() {
		q.at.id = reached[:]
		page.NextCursor = q.at.seal(q.service.CursorKey)
	}
	return page, nil
}

// gather returns the newest tasks of every shard, unsorted. It has all matches down to the ID reached, which is zero if
// no shard has more.
func (q *query) gather(ctx context.Context, r listRequest) (page api.TaskPage, reached ledger.TaskID, err error) {
	shards := q.service.Shards()
	answers, errs := make([]listResponse, shards), make([]error, shards)
	var all contain.Group
	for shard := uint32(1); shard < shards; shard++ { // shards are read concurrently, because each read waits for its leader
		own := r
		own.Shard, own.After = shard, positionIn(shard, q.at.id)
		all.Go(func() { answers[shard], errs[shard] = q.service.listShard(ctx, route.MethodNewest, own) })
	}
	all.Wait()
	page.Tasks = []api.Task{}
	if err := cmp.Or(errs...); err != nil {
		return page, reached, err
	}
	for shard, a := range answers {
		if a.missing {
			page.MissingShards = append(page.MissingShards, uint32(shard))
		}
		page.Tasks = append(page.Tasks, a.Tasks...)
		q.at.scanned += a.Examined
		if len(a.Last) == len(reached) && compareAge(ledger.TaskID(a.Last), reached) > 0 {
			reached = ledger.TaskID(a.Last)
		}
	}
	return page, reached, nil
}

// shardBytes is the size of the shard number at the start of a task ID.
const shardBytes = 2

// compareAge orders task IDs by their time and random number, and only then by shard.
func compareAge(a, b ledger.TaskID) int {
	return cmp.Or(bytes.Compare(a[shardBytes:], b[shardBytes:]), a.Compare(b))
}

// positionIn returns the least ID of a shard that is not older than id, or nil if id is nil.
func positionIn(shard uint32, id []byte) []byte {
	if id == nil {
		return nil
	}
	at := ledger.TaskID(id)
	millis, random := at.Millis(), binary.BigEndian.Uint64(at[8:])
	if shard < at.Shard() {
		random++
		if random == 0 {
			millis++
		}
	}
	at = ledger.NewTaskID(shard, millis, random)
	return at[:]
}

// fitting returns the length of the longest prefix of list that fits in a page.
func fitting(list []api.Task, most int) int {
	size := 0
	for i := range list {
		full := i == most || size == route.PageBytes // a shard's list may end here
		size += payload(&list[i])
		if full || i > 0 && size > route.PageBytes {
			return i
		}
	}
	return len(list)
}
