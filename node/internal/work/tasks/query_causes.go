package tasks

import (
	"context"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
)

// The console's overview groups all dead letters and retrying tasks by cause, again and again, and a cause has no index.
// A leader therefore keeps the groups of each range of IDs in a [task.Memo], and reads only the ranges in which such
// tasks have changed.
//
// Invariants:
//
//   - A memo covers its whole range and all fleets, and is never modified. Each request selects its own fleets.
//   - A memo reflects only the log. A range with an error that only the lease table knows is read instead.

// maxMemoGroups limits the memory of a memo. Every request reads a range that has more groups.
const maxMemoGroups = 128

// causeMemo holds the groups of one range.
type causeMemo struct {
	groups   []memoGroup
	overflow bool
}

type memoGroup struct {
	memoKey
	count  int
	newest ledger.TaskID
}

type memoKey struct {
	fleet, action, target, cause string
	state                        ledger.State
}

// usesMemos reports whether memos have every field that a search depends on.
func usesMemos(s *task.Search) bool {
	plain := task.Search{DeadLetters: s.DeadLetters, Retrying: !s.DeadLetters, Fleet: s.Fleet, Hidden: s.Hidden,
		Overlays: s.Overlays, After: s.After, Limit: s.Limit}
	if s.DeadLetters { // a lease changes the state of a retrying task
		plain.States = s.States
	}
	return reflect.DeepEqual(*s, plain)
}

// groupByRange adds the matches to groups until they are full or the budget is used.
func (s *shardSearch) groupByRange(ctx context.Context, groups *taskGroups) error {
	for {
		var r task.MemoRange
		s.machine.View(func(t *task.Tasks) { r = t.MemoRangeAfter(s.search.After) })
		s.search.Before = r.Before
		if err := s.groupRange(ctx, &r, groups); err != nil || s.out.Last != nil || r.Last.IsZero() {
			return err
		}
		if groups.full() || s.budgetUsed() {
			s.out.Last = r.Last[:]
			return nil
		}
		s.search.After = r.Last
	}
}

func (s *shardSearch) groupRange(ctx context.Context, r *task.MemoRange, groups *taskGroups) error {
	memo := r.DeadLetters
	if s.search.Retrying {
		memo = r.Retrying
	}
	unwritten := slices.ContainsFunc(s.search.Overlays, func(o task.Overlay) bool { return o.Error != "" && r.Contains(o.ID) })
	if memo == nil || unwritten || r.After != s.search.After {
		return s.groupEach(ctx, groups)
	}
	causes, err := s.loadMemo(ctx, memo)
	if err != nil {
		return err
	}
	if causes.overflow {
		return s.groupEach(ctx, groups)
	}
	for _, g := range causes.groups {
		if s.search.SelectsFleet(g.fleet) && selectsAny(&s.search, g.state) {
			s.out.Count += g.count
			s.out.Examined += g.count
			groups.add(api.TaskGroup{Action: g.action, Target: g.target, Cause: g.cause, Count: g.count, TaskID: g.newest.String()})
		}
	}
	return nil
}

// loadMemo returns the content of the current range's memo, which it fills if it is empty.
func (s *shardSearch) loadMemo(ctx context.Context, memo *task.Memo) (*causeMemo, error) {
	s.service.memoMu.Lock()
	causes, found := memo.Value.(*causeMemo)
	s.service.memoMu.Unlock()
	if found {
		return causes, nil
	}
	causes, err := s.readCauses(ctx)
	if err != nil {
		return nil, err
	}
	s.service.memoMu.Lock()
	defer s.service.memoMu.Unlock()
	memo.Value = causes
	return causes, nil
}

// readCauses groups the current range, even if that exceeds the budget.
func (s *shardSearch) readCauses(ctx context.Context) (*causeMemo, error) {
	q := &s.search
	all := shardSearch{machine: s.machine, request: &listRequest{},
		search: task.Search{DeadLetters: q.DeadLetters, Retrying: q.Retrying, After: q.After, Before: q.Before, Limit: q.Limit}}
	var causes causeMemo
	index := map[memoKey]int{}
	err := all.each(ctx, func(t *task.Task) (bool, error) {
		key := memoKey{t.Spec.Fleet, t.Spec.Action, t.Spec.Target, api.ErrorPattern(t.Error), t.State}
		i, found := index[key]
		if !found && len(index) == maxMemoGroups {
			causes = causeMemo{overflow: true}
			return true, nil
		}
		if !found {
			i = len(index)
			index[key] = i
			key.cause = strings.Clone(key.cause) // it is a part of a long error
			causes.groups = append(causes.groups, memoGroup{memoKey: key})
		}
		causes.groups[i].count++
		causes.groups[i].newest = t.ID
		return false, nil
	})
	s.out.Cost += all.out.Cost
	return &causes, err
}
