package tasks

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// queryVersion must grow when a request gains a field that a leader may not ignore. Version 1 has the fields after
// Hidden, the filter's Newest and those of hasNewConditions.
const queryVersion = 1

// listRequest asks a shard's leader for a page of tasks or a count.
type listRequest struct {
	Shard  uint32         `json:"shard"`
	After  []byte         `json:"after,omitempty"` // the ID that precedes the page in the order of the list
	Filter api.TaskFilter `json:"filter"`
	Hidden []string       `json:"hidden,omitempty"` // fleets to omit; older releases ignore it

	Budget  int  `json:"budget,omitempty"` // the cost at which the leader returns early; 0: never
	Count   bool `json:"count,omitempty"`
	Grouped bool `json:"grouped,omitempty"`
}

type listResponse struct {
	Tasks []api.Task `json:"tasks"`
	Last  []byte     `json:"last,omitempty"` // last ID scanned, if there may be more

	Version  int             `json:"version,omitempty"` // the leader's queryVersion
	Cost     int             `json:"cost,omitempty"`    // see task.Found
	Examined int             `json:"examined,omitempty"`
	Count    int             `json:"count,omitempty"`
	Groups   []api.TaskGroup `json:"groups,omitempty"`

	missing bool // a partial list omits the shard
}

// confirm fails if an older leader has ignored a part of the request that this node cannot make up for.
func (r *listRequest) confirm(a *listResponse) error {
	if a.Version >= queryVersion {
		return nil
	}
	if r.Count || r.Filter.Newest || hasNewConditions(&r.Filter) {
		return problem.UpgradeNotFinished("searching or counting tasks")
	}
	a.Tasks = slices.DeleteFunc(a.Tasks, func(t api.Task) bool {
		t.DeadLetter = t.State == "failed" || t.State == "timed_out"
		return !Matches(&r.Filter, &t)
	})
	return nil
}

// shardSearch serves one listRequest.
type shardSearch struct {
	service *Tasks
	machine *route.TaskMachine
	request *listRequest
	search  task.Search
	out     listResponse
}

// tasksHere lists or counts one shard on its leader.
func (n *Tasks) tasksHere(ctx context.Context, r listRequest) (listResponse, error) {
	m, err := n.CurrentShard(ctx, r.Shard)
	if err != nil {
		return listResponse{}, err
	}
	s := shardSearch{service: n, machine: m, request: &r, search: searchOf(&r), out: listResponse{Version: queryVersion}}
	if r.Filter.Key != "" || r.Filter.Name != "" {
		s.search.KeyScopes = n.keyScopes(r.Filter.FleetID)
	}
	if table := n.LeaseTable(r.Shard); table != nil && dependsOnLeases(&s.search) {
		s.search.Overlays = table.Overlays(selectsAny(&s.search, ledger.StateSubmitted, ledger.StateReady))
	}
	if r.Count {
		err = s.count(ctx)
	} else {
		err = s.list(ctx)
	}
	if err == nil && r.Filter.IdempotencyKey != "" && len(s.out.Tasks) == 0 {
		err = checkKeyOwner(m, r.Filter.FleetID, r.Filter.IdempotencyKey)
	}
	return s.out, err
}

func selectsAny(s *task.Search, states ...ledger.State) bool {
	return len(s.States) == 0 || slices.ContainsFunc(states, func(x ledger.State) bool { return slices.Contains(s.States, x) })
}

// dependsOnLeases reports whether a lease or release that is not in the log can change the result of a search.
func dependsOnLeases(s *task.Search) bool {
	byAgent := s.Agent != "" || s.Name != ""
	byError := s.Retrying || s.Text != nil
	affected := byAgent || byError || len(s.States) > 0
	return affected && selectsAny(s, ledger.StateSubmitted, ledger.StateReady, ledger.StateAssigned, ledger.StateRunning)
}

// searchOf converts a request with a validated filter.
func searchOf(r *listRequest) task.Search {
	f := &r.Filter
	s := task.Search{Fleet: f.FleetID, Hidden: r.Hidden, Action: f.Action, Target: f.Target, Agent: f.AgentID, Session: f.SessionID,
		Parent: idOf(f.ParentTaskID), Key: f.Key, IDSuffix: f.ID, Name: f.Name, Text: textCondition(f),
		DeadLetters: f.DeadLetters, RollbackFailed: f.RollbackFailed, Retrying: f.Retrying, Descending: f.Last > 0 || f.Newest,
		Created:  task.TimeRange{FromMillis: boundMillis(f.Since), ToMillis: boundMillis(f.Until)},
		Finished: task.TimeRange{FromMillis: boundMillis(f.FinishedSince), ToMillis: boundMillis(f.FinishedUntil)}}
	s.NoParent = f.NoParent
	if f.Customer != nil {
		s.Customer = *f.Customer
	}
	if f.IdempotencyKey != "" {
		s.Key = f.IdempotencyKey
	}
	if !f.Before.IsZero() && (f.Until.IsZero() || f.Before.Before(f.Until)) {
		s.Created.ToMillis = boundMillis(f.Before)
	}
	for _, name := range f.States {
		state, _ := ledger.ParseState(name)
		s.States = append(s.States, state)
	}
	if s.Descending {
		copy(s.Before[:], r.After)
	} else {
		copy(s.After[:], r.After)
	}
	return s
}

// idOf parses a valid task ID. It returns zero for the empty string.
func idOf(text string) ledger.TaskID {
	id, _ := ledger.ParseTaskID(text)
	return id
}

// boundMillis rounds a bound of a time range up, because tasks have whole milliseconds. Only the zero time gives 0.
func boundMillis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return max(t.Add(time.Millisecond-1).UnixMilli(), 1)
}

func textCondition(f *api.TaskFilter) func(err, description []byte) bool {
	if !hasText(f) {
		return nil
	}
	inError, inEither := bytes.ToLower([]byte(f.Error)), bytes.ToLower([]byte(f.Text))
	has := func(text, part []byte) bool { return len(part) == 0 || bytes.Contains(bytes.ToLower(text), part) }
	causeOf := api.ErrorCause
	if strings.Contains(f.Cause, "*") && api.ErrorPattern(f.Cause) == f.Cause { // it names a group
		causeOf = api.ErrorPattern
	}
	return func(err, description []byte) bool {
		if f.Cause != "" && causeOf(string(err)) != f.Cause {
			return false
		}
		return has(err, inError) && (has(err, inEither) || has(description, inEither))
	}
}

// each passes the matches to take, without holding the shard's lock, until the response is full or the budget is used.
func (s *shardSearch) each(ctx context.Context, take func(*task.Task) (full bool, err error)) error {
	for ctx.Err() == nil {
		var found task.Found
		var err error
		s.machine.View(func(t *task.Tasks) { found, err = t.Find(&s.search) })
		if err != nil {
			return problem.Internal(err)
		}
		s.out.Cost += found.Cost
		s.out.Examined += found.Examined
		for i := range found.Tasks {
			if full, err := take(&found.Tasks[i]); full || err != nil {
				s.out.Last = bytes.Clone(found.Tasks[i].ID[:])
				return err
			}
		}
		if !found.More {
			return nil
		}
		if s.budgetUsed() {
			s.out.Last = found.Next[:]
			return nil
		}
	}
	return ctx.Err()
}

func (s *shardSearch) budgetUsed() bool {
	return s.request.Budget > 0 && s.out.Cost >= s.request.Budget
}

// stepTasks is the number of tasks that a list copies from the ledger at a time.
const stepTasks = 128

// list fills the response with tasks.
func (s *shardSearch) list(ctx context.Context) error {
	f := &s.request.Filter
	limit, brief := max(f.Limit, f.Last, 1), f.Brief && s.search.Descending
	want := task.AllPayloads
	if brief {
		want = task.PayloadContext // it holds the traceparent
	}
	s.search.Limit = min(limit, stepTasks)
	size := 0
	return s.each(ctx, func(found *task.Task) (bool, error) {
		t, ok, err := s.service.renderMatch(s.machine, *found, f, want)
		if !ok {
			return false, err
		}
		if brief {
			shorten(&t)
		}
		s.out.Tasks = append(s.out.Tasks, t)
		size += payload(&t)
		return len(s.out.Tasks) == limit || size >= route.PageBytes, nil
	})
}

// payload returns the size in bytes of a task's user-supplied data.
func payload(t *api.Task) int {
	n := len(t.Description) + len(t.Input) + len(t.Context) + len(t.Result) + len(t.Verify) + len(t.Rollback) + len(t.Snapshot) + len(t.Progress)
	if t.Checkpoint != nil {
		n += len(t.Checkpoint.State)
	}
	return n
}

// shorten removes the user-supplied payloads from a task, except for its progress.
func shorten(t *api.Task) {
	t.Description, t.Input, t.Context, t.Result, t.Verify, t.Rollback, t.Snapshot, t.Checkpoint, t.Handoffs = "", nil, nil, nil, nil, nil, nil, nil, nil
}
