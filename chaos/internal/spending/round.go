package spending

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

const (
	monthLimit  = 4 * callTokens
	taskLimit   = 2 * callTokens
	raisedMoney = 1000

	ordinaryTasks = 1
	effectTasks   = 2
	leaseDuration = 12 * time.Second
	retries       = 1000 // faults use up attempts

	maxSpendTime = 40 * time.Second // after which a round raises its limit even without a refusal
	minSpentTime = 2 * time.Second  // in which the other tasks meet the refusal too
)

// round is one budget with its credential and its tasks.
type round struct {
	load    *Load
	ctx     context.Context // ends at a restore
	stop    context.CancelFunc
	index   int
	budget  api.Budget    // before the raise
	limit   int           // in tokens
	nodes   []wire.Client // through which its tasks call
	spent   context.Context
	isSpent context.CancelFunc // ends spent, at the first refusal
	raise   chan struct{}      // closed once the limit was raised
	putErr  error              // the last one; it belongs to run

	customers map[string]string // of the tasks' roots, by the tasks' keys; nil if they have no roots

	tasks    []string
	keys     map[string]string // of tasks, by their IDs
	calls    []*call
	raising  bool
	lossy    bool // calls may be missing from its costs
	balanced bool // its costs were complete, so no later fault can lose any
	// lostShares is set even if it is balanced, because nodes keep their shares until they have been idle for a while.
	lostShares bool
	restored   bool
	ended      time.Time
}

// newRound needs the lock.
func (l *Load) newRound(index int) *round {
	name := fmt.Sprint("round-", index)
	r := &round{load: l, index: index, budget: api.Budget{Name: name, Credential: name}, raise: make(chan struct{}), lossy: l.keepsLosing,
		keys: map[string]string{}}
	r.ctx, r.stop = context.WithCancel(l.ctx)
	r.spent, r.isSpent = context.WithCancel(r.ctx)
	first := l.Draw(len(l.Direct))
	for i := range 1 + l.Draw(len(l.Direct)) {
		r.nodes = append(r.nodes, l.Direct[(first+i)%len(l.Direct)])
	}
	if monthEnds := time.Now().UTC().Add(time.Hour).Month() != time.Now().UTC().Month(); monthEnds || l.OneIn(3) {
		r.limit = taskLimit
		r.budget.TaskMoney = taskLimit * tokenMoney
	} else {
		r.limit = monthLimit
		r.budget.MonthMoney = monthLimit * tokenMoney
	}
	if l.OneIn(3) {
		r.budget.Open = 2
	}
	if !l.OneIn(3) {
		r.addCustomers()
	}
	return r
}

func (r *round) perTask() bool { return r.budget.TaskMoney > 0 }

// accountOf names the account that a task's calls count against.
func (r *round) accountOf(task *api.Lease) string {
	switch {
	case r.perTask():
		return task.TaskID
	case r.budget.EachCustomer:
		return r.customers[task.IdempotencyKey]
	}
	return ""
}

// callsByAccount needs the lock.
func (r *round) callsByAccount() map[string][]*call {
	calls := map[string][]*call{}
	for _, c := range r.calls {
		calls[c.account] = append(calls[c.account], c)
	}
	return calls
}

func (r *round) run() {
	l := r.load
	credential := api.NewCredential{Origin: l.origin, Header: "X-Api-Key: @-", Secret: "key-of-" + r.budget.Name,
		Allow: []string{"POST /**"}, While: api.WhileLease, Prices: []string{price}}
	r.put("/v1/budgets/", r.budget)
	r.put("/v1/credentials/", credential)
	var buyers sync.WaitGroup
	for i := range ordinaryTasks + effectTasks {
		buyers.Go(func() { r.buy(r.spec(i)) })
	}
	caller.Sleep(r.spent, maxSpendTime)
	caller.Sleep(r.ctx, minSpentTime+l.UpTo(minSpentTime))
	r.raiseLimit()
	buyers.Wait()
	if r.ctx.Err() != nil {
		return
	}
	l.mu.Lock()
	r.ended = time.Now()
	if r.budget.Open > 0 {
		most := r.mostAtOnce()
		l.require(ruleOpen, most <= int(r.budget.Open), r, "the provider served %d calls at once, want at most %d", most, r.budget.Open)
	}
	l.mu.Unlock()
	if caller.Sleep(r.ctx, auditInterval) {
		r.audit(false)
	}
}

// mostAtOnce returns the most concurrent calls under one limit. It needs the lock.
func (r *round) mostAtOnce() (most int) {
	if !r.budget.EachCustomer {
		return mostAtOnce(r.calls)
	}
	for _, calls := range r.callsByAccount() {
		most = max(most, mostAtOnce(calls))
	}
	return most
}

// put stores the round's budget or credential. A duplicate could undo the raise.
func (r *round) put(path string, in any) {
	for more := true; more; more = caller.Sleep(r.ctx, time.Second) {
		err := caller.CallNode(r.ctx, r.load.AnyDirect(), http.MethodPut, path+r.budget.Name, in, nil)
		if err == nil || r.ctx.Err() != nil {
			return
		}
		r.putErr = err
	}
}

func (r *round) spec(i int) api.TaskSpec {
	spec := api.TaskSpec{Action: askAction, Target: target, IdempotencyKey: fmt.Sprint(r.budget.Name, "-", i), Input: fmt.Append(nil, r.index),
		LeaseSeconds: leaseDuration.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: new(retries), Backoff: "fixed", InitialDelaySeconds: 1}}
	if i >= ordinaryTasks {
		spec.Action = buyAction
		spec.Guarantee = "exactly_once"
		spec.Verify = fmt.Appendf(nil, `{"action":%q,"lease_seconds":2,"max_retries":%d}`, verifyAction, retries)
	}
	return spec
}

// buy submits a task and returns once it has completed. Only a limit per task is a reason to retry it.
func (r *round) buy(spec api.TaskSpec) {
	l := r.load
	id := l.Submit(r.ctx, r.belowRoot(spec))
	l.mu.Lock()
	r.tasks = append(r.tasks, id)
	r.keys[id] = spec.IdempotencyKey
	l.mu.Unlock()
	for task := l.AwaitEnd(r.ctx, id); task != nil; task = l.AwaitEnd(r.ctx, id) {
		if task.State == "completed" {
			if spec.Action == buyAction {
				l.effects.Record(promise.Event{Kind: promise.End, Key: spec.IdempotencyKey, TaskID: id, State: task.State})
			}
			return
		}
		if !r.perTask() {
			l.require(ruleResume, false, r, "task %s is %s: %s", id, task.State, task.LastError)
			return
		}
		select {
		case <-r.raise:
		case <-r.ctx.Done():
		}
		_ = caller.CallNode(r.ctx, l.AnyDirect(), http.MethodPost, "/v1/tasks/"+id+"/retry", struct{}{}, nil) // the loop repeats it
		caller.Sleep(r.ctx, time.Second)
	}
}

// raiseLimit checks the bill against the limit, and then raises the limit.
func (r *round) raiseLimit() {
	l := r.load
	l.mu.Lock()
	r.raising = true
	rule := ruleOverdraft
	if r.budget.EachCustomer {
		rule = ruleCustomerOverdraft
	}
	for account, calls := range r.callsByAccount() {
		if b := billOf(calls); !r.lossy && b.calls > 0 {
			bound := r.limit + len(r.nodes)*callTokens + b.unmetered
			l.require(rule, b.tokens < bound, r, "%d tokens were billed to the account %q through %d nodes, want below %d for a limit of %d",
				b.tokens, account, len(r.nodes), bound, r.limit)
		}
	}
	l.mu.Unlock()
	raised := r.budget
	if r.perTask() {
		raised.TaskMoney = raisedMoney
	} else {
		raised.MonthMoney = raisedMoney
	}
	r.put("/v1/budgets/", raised)
	close(r.raise)
}
