package crew

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

// resumeWithin is how long after its start a killed run is continued, instead of getting a new budget.
const resumeWithin = 24 * time.Hour

// budget enforces the run's cost cap. It counts everything that the backlog's tasks have cost, on any
// host, since the run began.
type budget struct {
	limit, taskLimit, unpriced float64
	halt                       func(error)
	file                       string // holds start until the run ends in order
	start                      runStart
	resumed                    bool

	mu      sync.Mutex
	costs   map[string]backlog.Cost // by task
	running map[string]float64      // by task: the cost that its running turn is expected to reach
	largest map[string]float64      // by agent: the cost of its most expensive turn
	changed chan struct{}           // closed and replaced when a turn ends
}

// runStart is the cost of each task when the run began.
type runStart struct {
	At    time.Time               `json:"at"`
	Costs map[string]backlog.Cost `json:"costs"`
}

func openBudget(r *runner, tasks []api.Task) (*budget, error) {
	b := &budget{limit: r.Budget, taskLimit: r.TaskBudget, unpriced: r.UnpricedTurn, halt: r.halt, file: filepath.Join(r.home, r.Backlog+".run"),
		costs: map[string]backlog.Cost{}, running: map[string]float64{}, largest: map[string]float64{}, changed: make(chan struct{})}
	saved, err := os.ReadFile(b.file)
	if err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	b.resumed = json.Unmarshal(saved, &b.start) == nil && time.Since(b.start.At) < resumeWithin
	if !b.resumed {
		b.start = runStart{time.Now(), map[string]backlog.Cost{}}
	}
	for i := range tasks {
		cost := settledCost(&tasks[i])
		if b.costs[tasks[i].TaskID] = cost; !b.resumed {
			b.start.Costs[tasks[i].TaskID] = cost
		}
	}
	return b, nil
}

// join counts the whole cost of each task that another run has worked on since it began, because the
// cost at that time is unknown here. It returns the run's charge.
func (b *budget) join(tasks []api.Task, began time.Time) float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range tasks {
		if t := &tasks[i]; t.LeaseExpires != nil || !t.UpdatedAt.Before(began) {
			delete(b.start.Costs, t.TaskID)
		}
	}
	return b.spent()
}

// begin records the start of the run, so that a restart after a crash does not get a new budget.
func (b *budget) begin() error {
	saved, err := json.Marshal(b.start)
	if err != nil || b.resumed {
		return err
	}
	return os.WriteFile(b.file, saved, 0o600)
}

// finish ends the run, so that the next one gets a new budget.
func (b *budget) finish() error { return os.Remove(b.file) }

// String describes the caps.
func (b *budget) String() string {
	describe := func(usd float64) string {
		if usd == 0 {
			return "no cap"
		}
		return dollars(usd)
	}
	s := describe(b.limit) + " for the run, " + describe(b.taskLimit) + " for each task"
	if b.limit > 0 || b.taskLimit > 0 {
		s += "; a turn of unknown cost counts as " + dollars(b.unpriced)
	}
	if b.resumed && b.limit > 0 {
		s += fmt.Sprintf("; the unfinished run of %s has used %s", b.start.At.Format("Mon 15:04"), dollars(b.spent()))
	}
	return s
}

func dollars(usd float64) string { return backlog.Cost{USD: usd}.String() }

// charge returns what a cost counts for under a cap.
func (b *budget) charge(c backlog.Cost) float64 { return c.USD + float64(c.Unpriced)*b.unpriced }

// reaches reports whether usd has reached a cap, despite the rounding of a sum.
func reaches(usd, limit float64) bool { return limit > 0 && usd >= limit-1e-9 }

// spent returns the run's charge. Call with the lock held.
func (b *budget) spent() (usd float64) {
	for id, c := range b.costs {
		usd += max(0, b.charge(c)-b.charge(b.start.Costs[id]))
	}
	return usd
}

// exhausted halts the run if it has reached its cap. Call with the lock held.
func (b *budget) exhausted() bool {
	spent := b.spent()
	if reaches(spent, b.limit) {
		b.halt(fmt.Errorf("the run has used %s of its budget of %s", dollars(spent), dollars(b.limit)))
	}
	return reaches(spent, b.limit)
}

// settledCost returns a task's cost without the unpriced turn that may still report its cost.
func settledCost(t *api.Task) backlog.Cost {
	s := backlog.StateOf(t)
	if t.LeaseExpires != nil && s.Phase != backlog.PhaseMerge && s.Cost.Unpriced > 0 {
		s.Cost.Unpriced--
	}
	return s.Cost
}

// observe takes the costs of other hosts from the tasks' checkpoints.
func (b *budget) observe(tasks []api.Task) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range tasks {
		id, cost := tasks[i].TaskID, settledCost(&tasks[i])
		_, local := b.running[id]
		if !local && b.charge(cost) > b.charge(b.costs[id]) {
			b.costs[id] = cost
		}
	}
	b.exhausted()
}

// admit waits until a turn may start. It waits while the running turns are expected to use the rest of
// the budget, because an agent that reports its cost only at the end cannot be stopped in time. It
// returns the most that the turn may cost, or 0 without a cap. The caller must call end.
func (b *budget) admit(ctx context.Context, task string, cost backlog.Cost, a *Agent) (allowance float64, err error) {
	for {
		b.mu.Lock()
		b.costs[task] = cost
		committed, changed := b.spent(), b.changed
		left := b.limit - committed
		for id, expected := range b.running {
			committed += max(0, expected-b.charge(b.costs[id]))
		}
		if !b.exhausted() && !reaches(committed, b.limit) && ctx.Err() == nil {
			expected, known := b.largest[a.Name]
			if !known && !a.Metered {
				expected = b.unpriced
			}
			b.running[task] = b.charge(cost) + expected
			b.mu.Unlock()
			if own := b.taskLimit - b.charge(cost); b.taskLimit > 0 && (b.limit == 0 || own < left) {
				return own, nil
			}
			return max(left, 0), nil
		}
		b.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
}

// update records a task's cost during a turn.
func (b *budget) update(task string, cost backlog.Cost) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.costs[task] = cost
	b.exhausted()
}

// end records the end of a turn, and the task's cost before and after it.
func (b *budget) end(task string, before, after backlog.Cost, a *Agent) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.running, task)
	if turn := b.charge(after) - b.charge(before); turn > 0 {
		b.largest[a.Name] = max(b.largest[a.Name], turn)
	}
	b.costs[task] = after
	b.exhausted()
	close(b.changed)
	b.changed = make(chan struct{})
}
