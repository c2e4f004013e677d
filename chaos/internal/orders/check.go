package orders

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

const (
	drainTimeout  = 6 * time.Minute
	checkTimeout  = time.Minute
	drainInterval = 3 * time.Second
	maxExplained  = 8 // tasks that are reported with their history
)

// Finish stops the customers, waits for all tasks and checks their final states. It returns the number of tasks by
// target. Call it after the last fault, once the cluster has the newest ledger format.
func (l *Load) Finish(ctx context.Context) (map[string]int, error) {
	l.endCustomers()
	l.mistakes.finish()
	ctx, cancel := context.WithTimeout(ctx, drainTimeout+checkTimeout)
	defer cancel()
	if _, err := l.admin.PauseSchedule(ctx, api.ScheduleRef{Name: scheduleName}); err != nil {
		return nil, fmt.Errorf("orders: pausing the schedule: %w", err)
	}
	if err := l.drain(ctx); err != nil {
		return nil, fmt.Errorf("orders: waiting for the tasks: %w", err)
	}
	tasks, err := l.list(ctx, api.TaskFilter{})
	if err != nil {
		return nil, fmt.Errorf("orders: listing the tasks: %w", err)
	}
	l.checkKeys(tasks)
	l.mistakes.audit()
	counts := map[string]int{}
	explained := 0
	for _, t := range tasks {
		counts[t.Target]++
		if rule, detail := l.judge(&t); rule != "" && explained < maxExplained {
			explained++
			l.cfg.Report(rule, "%s\n%s", detail, l.explain(ctx, &t))
		}
	}
	return counts, errors.Join(l.checkLimits(ctx), l.checkChats(ctx))
}

// drain waits until no task is open twice in a row, because a detached child can be on its way between two shards.
func (l *Load) drain(ctx context.Context) error {
	unfinished := api.TaskFilter{States: []string{"submitted", "awaiting_approval", "ready", "assigned", "running", "unknown", "rolling_back"}}
	deadline := time.Now().Add(drainTimeout)
	confirmed := map[string]bool{}
	for idle := 0; idle < 2 && time.Now().Before(deadline) && sleep(ctx, drainInterval); idle++ {
		if err := l.RetryDeadLetters(ctx); err != nil {
			return err
		}
		open, err := l.list(ctx, unfinished)
		if err != nil {
			return err
		}
		for _, t := range open {
			idle = -1
			if p := l.orderOf(&t); p.has(signalled) && !p.confirmed && !confirmed[t.TaskID] {
				_, err := l.admin.Signal(ctx, t.TaskID, confirmation)
				confirmed[t.TaskID] = err == nil // otherwise it has just finished
			}
		}
	}
	return nil
}

// Owns reports whether a capability belongs to this workload.
func Owns(action, target string) bool { return action == "shop" || target == "bank" }

// list returns the tasks of this workload that a filter selects. It omits the tenants' fleets, which a restore may leave
// half purged.
func (l *Load) list(ctx context.Context, f api.TaskFilter) (tasks []api.Task, err error) {
	f.Limit = api.MaxPage
	for {
		page, err := l.admin.Tasks(ctx, f)
		for _, t := range page.Tasks {
			if Owns(t.Action, t.Target) && t.FleetID == api.DefaultFleet {
				tasks = append(tasks, t)
			}
		}
		if err != nil || page.NextCursor == "" {
			return tasks, err
		}
		f.Cursor = page.NextCursor
	}
}

// orderOf returns the zero value for a task that is no order. The customers must have stopped.
func (l *Load) orderOf(t *api.Task) placed {
	for _, p := range l.placed {
		if p.Key == t.IdempotencyKey {
			return *p
		}
	}
	return placed{}
}

func (l *Load) checkKeys(tasks []api.Task) {
	byKey := map[string]string{}
	for _, t := range tasks {
		if other := byKey[t.IdempotencyKey]; other != "" && t.IdempotencyKey != "" {
			l.cfg.Report("key", "%s has the tasks %s and %s", t.IdempotencyKey, other, t.TaskID)
		}
		byKey[t.IdempotencyKey] = t.TaskID
	}
	for _, p := range l.placed {
		if p.id == "" || p.mayBeLost {
			continue
		}
		l.checks.Checked("lost")
		if byKey[p.Key] != p.id {
			l.cfg.Report("lost", "%v was acknowledged as %s, but its key has the task %q", p.order, p.id, byKey[p.Key])
		}
	}
}

// judge returns the rule that a task's final state breaks, if any.
func (l *Load) judge(t *api.Task) (rule, detail string) {
	p := l.orderOf(t)
	completed := t.State == "completed"
	payment := t.IdempotencyKey
	if t.Target == "rent" {
		payment = l.rents.paymentOf(t.TaskID, t.IdempotencyKey)
	}
	paid := l.bank.paid(payment)
	l.checks.Checked("unfinished")
	if isWorkflow := slices.Contains([]string{"chat", "order", "rent"}, t.Target); isWorkflow && !p.cancelled {
		l.checks.Checked("completion")
	}
	switch {
	case t.CompletedAt == nil:
		return "unfinished", "a task is still open"
	case t.Target == "errand":
		return l.errands.judge(t)
	case t.Target == "chat" && !completed:
		return "completion", "a keyed run did not complete"
	case t.Target != "order" && t.Target != "rent":
		return "", ""
	case !completed && !p.cancelled:
		return "completion", "a workflow that nobody cancelled did not complete"
	case completed && p.has(detached) && l.visit("thank", p.order) == 1:
		return "step", "the detached child of a completed order never ran"
	case p.cancelled && p.restored && p.has(undoable):
		return "", "" // the lost history may have ended the other way
	case completed && !paid:
		return "effect", "a completed workflow is not paid"
	case !completed && paid && p.has(undoable):
		return "effect", "a cancelled order is not refunded"
	}
	return "", ""
}

func (l *Load) checkLimits(ctx context.Context) error {
	for _, name := range []string{orderLimit.Name, packLimit.Name} {
		limit, err := l.admin.Limit(ctx, api.DefaultFleet, name)
		if err != nil {
			return fmt.Errorf("orders: %w", err)
		}
		if limit.Usage == nil || limit.Usage.Running+limit.Usage.Waiting > 0 {
			l.cfg.Report("limit", "%s ends with the usage %+v, want none", name, limit.Usage)
		}
	}
	return nil
}

// explain describes a task and its children with their steps and audit records. It omits what it cannot read.
func (l *Load) explain(ctx context.Context, t *api.Task) string {
	var b strings.Builder
	why, _ := l.admin.Why(ctx, t.TaskID)
	fmt.Fprintf(&b, "%s %s:%s key=%s %v is %s: %s %v\n", t.TaskID, t.Action, t.Target, t.IdempotencyKey, l.orderOf(t).order, t.State, why.Summary, why.Details)
	steps, _ := l.admin.AllSteps(ctx, t.TaskID)
	for _, s := range steps {
		text, _ := json.Marshal(s)
		fmt.Fprintf(&b, "  step %.400s\n", text)
	}
	page, _ := l.admin.Audit(ctx, api.AuditFilter{TaskID: t.TaskID, Shard: -1})
	for _, r := range page.Records {
		fmt.Fprintf(&b, "  record %s %s %s>%s %s %s\n", r.Time.Format("15:04:05.000"), r.Verb, r.From, r.To, r.AgentID, r.Detail)
	}
	children, _ := l.list(ctx, api.TaskFilter{ParentTaskID: t.TaskID})
	for _, child := range children {
		b.WriteString("child " + l.explain(ctx, &child))
	}
	return b.String()
}
