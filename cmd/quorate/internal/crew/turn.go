package crew

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

const (
	// reportInterval is the shortest time between two reports of a running turn to the cluster.
	reportInterval = 500 * time.Millisecond
	// maxLogChunk limits an agent's output that is logged in one such interval.
	maxLogChunk = 32 << 10
	// printInterval is the shortest time between two lines about a running turn on the terminal.
	printInterval = 10 * time.Second
)

// meter follows one turn. It enforces the caps, and keeps the cluster up to date so that a crash loses
// neither the conversation nor its cost.
type meter struct {
	*job
	review bool
	before backlog.Cost
	stop   context.CancelCauseFunc
	news   chan struct{} // capacity 1

	mu       sync.Mutex
	state    backlog.State
	activity string
	active   bool   // the agent has done something
	log      []byte // whole lines that are not in the task's log yet
	omitted  int    // bytes that were dropped from the start of log
}

// turn runs a turn or a review within the budgets, and adds its cost and conversation to the job's
// state. If the runner stopped the turn or did not start it, stopped is the reason.
func (j *job) turn(ctx context.Context, a *account, t driver.Turn) (out driver.Outcome, stopped error) {
	running, stop := within(ctx, j.working)
	defer stop(nil)
	j.awaitResume(running, "")
	if t.MaxUSD, stopped = j.budget.admit(running, j.attempt.ID, j.Cost, &a.Agent); stopped != nil {
		return out, stopped
	}
	m := &meter{job: j, review: t.Review, before: j.Cost, stop: stop, news: make(chan struct{}, 1), state: j.State}
	defer func() { j.budget.end(j.attempt.ID, m.before, j.Cost, &a.Agent) }()
	endGuard, err := j.guardTarget(ctx)
	if err != nil {
		return out, err
	}
	defer endGuard()
	idle := func() bool { return !m.active }
	if !a.Metered { // it may work without reporting a tool call
		before, beforeErr := j.tree.Status(ctx)
		idle = func() bool {
			after, err := j.tree.Status(ctx)
			return !m.active && after == before && cmp.Or(beforeErr, err) == nil
		}
		m.state.Cost.Unpriced++
		if err := j.attempt.Save(ctx, m.state); err != nil {
			return out, err
		}
	}
	name := j.slot.name
	if t.Review {
		name = a.Name
	}
	j.note("%s %s", name, map[bool]string{true: "reviews", false: "works"}[t.Review])
	t.Dir, t.Silence, t.Observe = j.tree.WorkDir(), j.Silence, m.observe
	t.Env = j.tree.AgentEnv(j.slot.environ("QUORATE_TASK_ID="+j.attempt.ID, "QUORATE_AGENT_ID="+j.attempt.AgentID))
	done := make(chan struct{})
	var reporter sync.WaitGroup
	reporter.Go(func() { m.report(ctx, name, done) })
	start := time.Now()
	out = a.Driver.Run(running, t)
	close(done)
	reporter.Wait()

	unused := out.Status != driver.Finished && out.Usage.USD == 0 && idle() // the model did nothing
	out.NoResponse = out.NoResponse && unused && running.Err() == nil
	out.Cause = j.pool.classify(a, j.attempt.ID, out, start)
	refused := out.Status == driver.Limited || out.Status == driver.Unauthorized || out.Status == driver.Forgotten
	if refused && unused || out.NoResponse {
		out.Usage.Known = true
	}
	m.record(out.Conversation, &out.Usage)
	j.Cost = m.state.Cost
	if !out.NoResponse { // otherwise the next turn repeats this one, with the same prompt
		j.Conversation = m.state.Conversation
		j.Meter = m.state.Meter
	}
	if out.Status != driver.Failed {
		j.Outage = backlog.Outage{}
	}
	switch {
	case ctx.Err() != nil:
		return out, context.Cause(ctx)
	case j.TaskBudget > 0 && j.Cost.USD > j.TaskBudget:
		return out, j.overBudget()
	case out.Status == driver.Finished:
		j.pool.succeeded(a)
		return out, nil
	}
	j.budget.update(j.attempt.ID, j.Cost)
	return out, context.Cause(running)
}

// observe receives the driver's events.
func (m *meter) observe(e driver.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.Log != "" {
		m.addLog(e.Log)
	}
	if e.Activity != "" {
		m.activity, m.active = display.Short(text.Redact(e.Activity), 200), true
		m.addLog("> " + m.activity)
		if tool, file, _ := strings.Cut(e.Activity, " "); tool == "Write" || tool == "Edit" {
			m.tree.NoteEdit(file)
		}
	}
	if m.record(e.Conversation, e.Usage); e.Usage != nil {
		cost := m.before.Plus(backlog.Cost{USD: e.Usage.USD})
		m.budget.update(m.attempt.ID, cost)
		if reaches(m.budget.charge(cost), m.TaskBudget) {
			m.stop(overBudget(cost, m.TaskBudget))
		}
	}
	notify(m.news)
}

// addLog queues a line for the task's log. Redaction is slower than an agent can write, so only the last
// maxLogChunk bytes of each interval are kept. Call with the lock held.
func (m *meter) addLog(line string) {
	m.log = append(append(m.log, strings.TrimSuffix(line, "\n")...), '\n')
	if extra := len(m.log) - maxLogChunk; extra > 0 {
		extra += bytes.IndexByte(m.log[extra:], '\n') + 1
		m.log, m.omitted = m.log[extra:], m.omitted+extra
	}
}

// flushLog redacts the queued lines, and adds them to the task's log.
func (m *meter) flushLog() {
	m.mu.Lock()
	log, omitted := string(m.log), m.omitted
	m.log, m.omitted = nil, 0
	m.mu.Unlock()
	if omitted > 0 {
		m.attempt.Logf("[%d bytes omitted]", omitted)
	}
	if log != "" {
		m.attempt.Logf("%s", strings.TrimSuffix(text.Redact(log), "\n"))
	}
}

func (m *meter) record(conversation string, u *driver.Usage) {
	if !m.review {
		m.state.Conversation = cmp.Or(conversation, m.state.Conversation)
	}
	if u == nil {
		return
	}
	if m.state.Cost = m.before.Plus(backlog.Cost{USD: u.USD}); !u.Known {
		m.state.Cost.Unpriced++
	}
	if !m.review {
		m.state.Meter = cmp.Or(u.Meter, m.state.Meter)
	}
}

// report sends the turn's news to the cluster and the terminal until done is closed.
func (m *meter) report(ctx context.Context, name string, done <-chan struct{}) {
	saved, reported, printed := m.State, "", time.Now()
	defer m.flushLog()
	m.progress(ctx, name, "")
	for {
		select {
		case <-m.news:
		case <-done:
			return
		}
		m.flushLog()
		m.mu.Lock()
		state, activity := m.state, m.activity
		m.mu.Unlock()
		if state.Conversation != saved.Conversation || state.Cost != saved.Cost {
			saved, _ = state, m.attempt.Save(ctx, state) // the save after the turn meets the same error
		}
		if activity != reported {
			m.progress(ctx, name, activity)
			if reported = activity; time.Since(printed) >= printInterval {
				m.say("%s  %s: %s", m.attempt.ID, name, activity)
				printed = time.Now()
			}
		}
		select {
		case <-time.After(reportInterval):
		case <-done:
			return
		}
	}
}

// progress reports what the task is doing, for the live views.
func (j *job) progress(ctx context.Context, agent, activity string) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	b, _ := json.Marshal(backlog.Progress{Agent: agent, Activity: activity})                                                // has only strings
	_, _ = j.Client.Progress(ctx, j.attempt.ID, api.Claim{AgentID: j.attempt.AgentID, Epoch: j.attempt.Epoch, Progress: b}) // best effort
}

// checkTaskBudget fails a task that has nothing left for another turn.
func (j *job) checkTaskBudget() error {
	if reaches(j.budget.charge(j.Cost), j.TaskBudget) {
		return j.overBudget()
	}
	return nil
}

func (j *job) overBudget() error { return overBudget(j.Cost, j.TaskBudget) }

func overBudget(cost backlog.Cost, limit float64) error {
	return client.Permanent(fmt.Errorf("the task has reached its cost cap of %s (cost: %s); to continue, run with a higher --task-budget and retry it", dollars(limit), cost))
}
