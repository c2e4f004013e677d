//go:build e2e && !race

package conformance_test

import (
	"encoding/json"
	"errors"
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/node/api"
)

var orderCount = flag.Int("orders", 20, "number of generated orders for each SDK")

// lastRound leaves two retries after the last cancellation. The first keeps a failure that the cancelled handler may
// have been handling, and can end with that failure.
const lastRound = troubledRounds + 1

// slowRequest is how long the shop works on a request during which its order is cancelled. An undo task that does not
// wait for the running step overtakes it in that time.
const slowRequest = 700 * time.Millisecond

// An operator submits and cancels orders, and retries every task that did not complete.
type operator struct {
	*fixture
	random *rand.Rand
	orders []*order
	counts map[string]int // of states and refusals, for the log
}

// Whatever fails, is cancelled or is retried, each order ends paid once and shipped, or unpaid and unshipped. It
// completes in the first round in which nothing stops it.
func failedWorkflows(f *fixture) {
	p := &operator{fixture: f, random: testseed.Rand(0, 2), counts: map[string]int{}}
	f.shop = shop{}
	for seed := range *orderCount {
		p.orders = append(p.orders, generateOrder(f, seed))
	}
	for seed, fixed := range fixedOrders {
		p.orders = append(p.orders, fixed.create(f, seed))
	}
	for _, o := range p.orders {
		f.shop[o.name] = o.account
	}
	defer p.report()
	f.startBoth(append(f.direct(), "SLOTS=8", "QUORATE_STRICT=1", "FINISH_REQUESTS=1", "FLOW_LEASE=8")) // an undo may wait for one lease
	var tasks []api.Task
	for round := 0; round <= lastRound; round++ {
		p.startRound(round, tasks)
		tasks = p.settle()
		p.checkDeadLetters(tasks)
		for _, o := range p.orders {
			task := f.task(o.id)
			p.counts[task.State]++
			o.check(round, task, rollbackFailed(task, tasks))
		}
	}
}

// startRound submits the orders or retries their tasks, and returns after the timed cancellations.
func (p *operator) startRound(round int, tasks []api.Task) {
	var timers sync.WaitGroup
	defer timers.Wait()
	for _, o := range p.orders {
		at, submitted := o.cancels[round], make(chan struct{})
		var requests atomic.Int64
		o.beginRound(round, func() {
			if requests.Add(1) != int64(at.Request) {
				return
			}
			select {
			case <-submitted:
				p.cancel(o)
				_, _ = p.cluster.admin.Task(p.Context(), o.id, slowRequest) // only a delay, which a finished rollback ends
			case <-p.Context().Done():
			}
		})
		if round == 0 {
			o.id = p.client.do("submit", submission{Kind: "flow", Item: o.name, Key: pick(p.random, "", p.target+o.name)})
		}
		close(submitted)
		if at.Delay > 0 {
			timers.Go(func() {
				<-time.After(at.Delay)
				p.cancel(o)
			})
		}
	}
	p.random.Shuffle(len(tasks), func(i, j int) { tasks[i], tasks[j] = tasks[j], tasks[i] })
	for _, task := range tasks {
		if task.CompletedAt != nil && task.State != "completed" {
			p.retry(task)
		}
	}
}

// errorCode returns the code of a refusal, the text of another error, or "ok".
func errorCode(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Code
	}
	if err != nil {
		return err.Error()
	}
	return "ok"
}

func (p *operator) cancel(o *order) {
	task, err := p.cluster.admin.Cancel(p.Context(), o.id, "")
	o.note("cancel: %s %s", errorCode(err), task.State)
	if err != nil && errorCode(err) != "bad_state" {
		o.violate("cancel: %v", err)
	}
}

func (p *operator) retry(task api.Task) {
	o, item := p.orderOf(task)
	_, err := p.cluster.admin.Retry(p.Context(), task.TaskID)
	o.note("retry of %s %s, which was %s: %v", item, task.TaskID, task.State, err)
	p.counts["retry "+errorCode(err)]++
	// The cluster cannot always tell that an undo step names the unsaved step that a cancellation has interrupted.
	if o.cancelled && errorCode(err) == "retry_needs_choice" && strings.Contains(err.Error(), api.UndoSuffix) {
		if task.TaskID != o.id {
			return
		}
		_, err = p.cluster.admin.ForceRetry(p.Context(), o.id) // as the hint advises
		o.note("forced retry: %v", err)
	}
	allowed := []string{"ok", "bad_state"} // the retry of another task may have covered this one
	if task.TaskID != o.id {
		allowed = append(allowed, "failure_handled")
	}
	if o.recovery == byRefund {
		allowed = append(allowed, "retry_needs_choice")
	}
	if !slices.Contains(allowed, errorCode(err)) {
		o.violate("retry of %s: got %v, want one of %v", item, err, allowed)
	}
}

// orderOf returns the order that a task belongs to, and the task's input.
func (p *operator) orderOf(task api.Task) (*order, string) {
	if task.Role == "verify" {
		task = p.task(task.AboutTaskID)
	}
	var input struct{ Item string }
	must(p.T, json.Unmarshal(task.Input, &input))
	name, _, _ := strings.Cut(input.Item, ":")
	return p.orders[slices.IndexFunc(p.orders, func(o *order) bool { return o.name == name })], input.Item
}

func (p *operator) list(filter api.TaskFilter) (tasks []api.Task) {
	filter.Target = p.target
	filter.Limit = api.MaxPage
	for {
		page, err := p.cluster.admin.Tasks(p.Context(), filter)
		must(p.T, err)
		tasks = append(tasks, page.Tasks...)
		if page.NextCursor == "" {
			return tasks
		}
		filter.Cursor = page.NextCursor
	}
}

// unfinished returns the unfinished tasks, except those that wait for the retry of a child's failed rollback.
func unfinished(tasks []api.Task) []api.Task {
	return slices.DeleteFunc(slices.Clone(tasks), func(task api.Task) bool {
		if task.State == "rolling_back" || task.Suspended {
			return rollbackFailed(task, tasks)
		}
		return task.CompletedAt != nil
	})
}

// rollbackFailed reports whether an undo task of a task or of its descendants has failed.
func rollbackFailed(task api.Task, tasks []api.Task) bool {
	return task.RollbackFailed || slices.ContainsFunc(tasks, func(child api.Task) bool {
		return child.ParentTaskID == task.TaskID && rollbackFailed(child, tasks)
	})
}

// settle waits until every task has finished and the shop is idle, and returns the tasks.
func (p *operator) settle() (tasks []api.Task) {
	defer func() { // also after a timeout
		for _, task := range unfinished(tasks) {
			o, item := p.orderOf(task)
			o.violate("%s %s is still %s: %s", item, task.TaskID, task.State, task.LastError)
		}
	}()
	eventually(p.T, "all tasks to finish", func() bool {
		previous := tasks
		tasks = p.list(api.TaskFilter{})
		if open := unfinished(tasks); len(open) > 0 {
			_, err := p.cluster.admin.Task(p.Context(), open[0].TaskID, time.Second)
			must(p.T, err)
			return false
		}
		// One listing is no snapshot of all shards.
		return !p.shop.busy() && slices.EqualFunc(previous, tasks, func(a, b api.Task) bool { return a.UpdatedAt.Equal(b.UpdatedAt) })
	})
	return tasks
}

// checkDeadLetters checks that failed orders and failed rollbacks are dead letters, and that no other task is.
func (p *operator) checkDeadLetters(tasks []api.Task) {
	letters := p.list(api.TaskFilter{DeadLetters: true})
	for _, task := range tasks {
		isOrder := slices.ContainsFunc(p.orders, func(o *order) bool { return o.id == task.TaskID })
		listed := slices.ContainsFunc(letters, func(letter api.Task) bool { return letter.TaskID == task.TaskID })
		failed := task.State == "failed" || task.State == "rolled_back" && task.UndoCause == "failed"
		if want := isOrder && failed || task.RollbackFailed; listed != want {
			o, item := p.orderOf(task)
			o.violate("%s %s is %s; listed as a dead letter: got %t, want %t", item, task.TaskID, task.State, listed, want)
		}
	}
}

// check compares the books with the order's task at the end of a round.
func (o *order) check(round int, task api.Task, undoFailed bool) {
	o.note("%s is %s after %d attempts: %s", o.id, task.State, task.Attempts, task.LastError)
	if undoFailed && (!o.undoBlocked || round > 0) {
		o.violate("a rollback has failed although its undo tasks work")
	}
	keptFailure := o.cancelled && o.blockedRounds > 0 && round < lastRound
	needsSecondRetry := o.undoFailed || keptFailure
	o.cancelled = task.State == "cancelled" || task.UndoCause == "cancelled"
	o.undoFailed = undoFailed
	disturbed := round < o.blockedRounds || o.cancels[round] != cancelPoint{}
	balance, want := o.balance(), unsold
	switch {
	case task.State == "completed":
		want = fulfilled
	case !disturbed && !undoFailed && !needsSecondRetry:
		o.violate("the order is %s although nothing stopped it, want completed", task.State)
		return
	case undoFailed, o.recovery != byUndo && round < lastRound:
		return // a retry has yet to finish the work
	}
	if balance != want {
		o.violate("the order is %s and %s, want %s", task.State, balance, want)
	}
}

func (p *operator) report() {
	p.Logf("%s=%d: %v", testseed.Variable, testseed.Value(), p.counts)
	for _, o := range p.orders {
		if report := o.report(); report != "" {
			p.Errorf("%s: %s", o.name, report)
		}
	}
}
