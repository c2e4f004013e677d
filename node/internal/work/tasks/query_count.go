package tasks

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// Count counts the tasks that a filter selects, except in the fleets that are hidden from the caller.
func (n *Tasks) Count(ctx context.Context, r api.TaskCountRequest) (api.TaskCount, error) {
	if r.GroupBy != "" && r.GroupBy != api.GroupByCause {
		return api.TaskCount{}, problem.BadParameter.Errorf("group_by %.80q is not known", r.GroupBy).WithHint("use group_by=%s", api.GroupByCause)
	}
	if r.Limit != 0 || r.Last != 0 || r.Newest {
		return api.TaskCount{}, problem.BadParameter.Errorf("limit, last and newest do not apply to a count").WithHint("omit them")
	}
	q, err := n.newQuery(ctx, r.TaskFilter, api.CallerOf(ctx).Hidden(), cursorCount)
	if err != nil {
		return api.TaskCount{}, err
	}
	count, err := q.count(ctx, r.GroupBy != "", scanBudget)
	if count.NextCursor != "" {
		count.Progress = q.progress(ctx)
	}
	return count, offerPartial(&q.filter, err)
}

func (q *query) count(ctx context.Context, grouped bool, budget int) (out api.TaskCount, err error) {
	n := q.service
	var groups taskGroups
	for q.at.shard < n.Shards() {
		if budget <= 0 || groups.full() {
			out.NextCursor = q.at.seal(n.CursorKey)
			break
		}
		r := listRequest{Shard: q.at.shard, After: q.at.id, Filter: q.filter, Hidden: q.hidden, Budget: budget, Count: true, Grouped: grouped}
		r.Filter.Limit = 1 // an older leader takes the request for a list
		a, err := n.listShard(ctx, route.MethodTasks, r)
		if err != nil {
			return api.TaskCount{}, err
		}
		if a.missing {
			out.MissingShards = append(out.MissingShards, r.Shard)
			q.at.flags |= shardSkipped
		}
		for _, g := range a.Groups {
			groups.add(g)
		}
		budget -= a.Cost
		q.at.counted += a.Count
		q.at.advance(&a)
	}
	out.Count, out.Groups = q.at.counted, groups.largest()
	out.Exact = out.NextCursor == "" && q.at.flags&shardSkipped == 0
	return out, nil
}

// maxCountedGroups is the number of groups at which a count returns a cursor. It bounds a leader's response.
const maxCountedGroups = 2048

// taskGroups sums groups by capability and cause. The zero value is empty.
type taskGroups struct {
	list  []api.TaskGroup
	index map[[3]string]int
}

func (t *taskGroups) full() bool { return len(t.list) >= maxCountedGroups }

func (t *taskGroups) add(g api.TaskGroup) {
	key := [3]string{g.Action, g.Target, g.Cause}
	i, found := t.index[key]
	if !found {
		if t.index == nil {
			t.index = map[[3]string]int{}
		}
		t.index[key] = len(t.list)
		t.list = append(t.list, g)
		return
	}
	sum := &t.list[i]
	sum.Count += g.Count
	if compareAge(idOf(g.TaskID), idOf(sum.TaskID)) > 0 {
		sum.TaskID = g.TaskID
	}
}

// largest returns the groups of a response. Nothing may be added afterwards.
func (t *taskGroups) largest() []api.TaskGroup {
	slices.SortStableFunc(t.list, func(a, b api.TaskGroup) int { return cmp.Compare(b.Count, a.Count) })
	return t.list[:min(len(t.list), api.MaxTaskGroups)]
}

// count counts the matches in the shard.
func (s *shardSearch) count(ctx context.Context) error {
	var groups taskGroups
	s.search.Limit = api.MaxPage
	if !s.request.Grouped {
		s.search.Count = func(t task.TaskTally) { s.out.Count += t.Tasks }
	}
	group := s.groupEach
	if usesMemos(&s.search) {
		group = s.groupByRange
	}
	err := group(ctx, &groups)
	s.out.Groups = groups.list
	return err
}

// groupEach reads the matches, and adds them to groups.
func (s *shardSearch) groupEach(ctx context.Context, groups *taskGroups) error {
	return s.each(ctx, func(t *task.Task) (bool, error) {
		message := t.Error
		if !t.State.Terminal() { // the lease table may have a later error
			message = s.service.renderTask(t).LastError
		}
		s.out.Count++
		groups.add(api.TaskGroup{Action: t.Spec.Action, Target: t.Spec.Target, Cause: api.ErrorPattern(message), Count: 1, TaskID: t.ID.String()})
		return groups.full(), nil
	})
}
