package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

// Limits of an evaluation.
const (
	maxCases  = 10_000
	evalAhead = 64 // maximum tasks in flight
)

type evalCmd struct {
	apiFlags `embed:""`
	File     string        `arg:"" help:"File of test cases in the format of quorate submit --file, each with the correct result in an expect field."`
	Against  []string      `sep:"none" placeholder:"NAME=ACTION:TARGET" help:"Send every case to this capability and label the score NAME. Repeat the flag to compare two versions."`
	Repeat   int           `default:"1" help:"Number of times to run each case."`
	Within   time.Duration `default:"1h" help:"Overall timeout. Unfinished tasks are cancelled and count as wrong."`
	Wait     time.Duration `placeholder:"1m" help:"Exit with 1 if no agent takes a task of some capability for this long. Default: wait until --within."`
	Wrong    bool          `help:"Also list the wrong answers."`
	JSON     bool          `name:"json" help:"Print JSON."`
}

// evalCase is a task with a known answer.
type evalCase struct {
	api.TaskSpec
	Expect json.RawMessage `json:"expect"`
}

// evalScore is the score of one agent or version.
type evalScore struct {
	Name    string  `json:"name"`
	Right   int     `json:"right"`
	Of      int     `json:"of"`
	Share   float64 `json:"share"`
	Low     float64 `json:"low"` // bounds of the 95% confidence interval
	High    float64 `json:"high"`
	Seconds float64 `json:"median_seconds"`
	took    []float64
}

// evalReport holds all scores and, if there are exactly two, their difference.
type evalReport struct {
	Scores     []evalScore `json:"scores"`
	Difference *evalScore  `json:"difference,omitempty"` // second pass rate minus the first
	Wrong      []evalWrong `json:"wrong,omitempty"`
}

type evalWrong struct {
	Name   string          `json:"name"`
	Case   int             `json:"case"` // 1-based
	TaskID string          `json:"task_id"`
	State  string          `json:"state"`
	Result json.RawMessage `json:"result,omitempty"`
	Expect json.RawMessage `json:"expect"`
}

// Run submits the cases and counts correct results.
func (c *evalCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	cases, err := readCases(c.File)
	if err != nil {
		return usageError{err}
	}
	subjects, err := c.subjects()
	if err != nil {
		return usageError{err}
	}
	ctx, cancel := context.WithTimeout(ctx, c.Within)
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	e := evaluation{cl: cl, scores: map[string]*evalScore{}, queue: newEvalQueue(cl, c.Wait, con.err)}
	go e.queue.watch(ctx, stop)
	var wait sync.WaitGroup
	free := make(chan struct{}, evalAhead)
	for range max(c.Repeat, 1) {
		for i := range cases {
			for _, s := range subjects {
				free <- struct{}{}
				wait.Go(func() {
					defer func() { <-free }()
					e.runCase(ctx, i+1, cases[i], s)
				})
			}
		}
	}
	wait.Wait()
	if idle := new(api.Error); errors.As(context.Cause(ctx), &idle) {
		return cmp.Or[error](c.show(con, e.report(subjects)), idle)
	}
	if e.err != nil {
		return e.err
	}
	return c.show(con, e.report(subjects))
}

// subject is a capability being evaluated, with a display name. With the zero value, each case runs with
// the capability that the case itself specifies.
type subject struct{ name, action, target string }

func (c *evalCmd) subjects() (list []subject, err error) {
	for _, v := range c.Against {
		name, capability, ok := strings.Cut(v, "=")
		action, target, err := api.SplitCapability(capability)
		if !ok || name == "" || err != nil {
			return nil, fmt.Errorf("--against %s: want NAME=ACTION:TARGET", v)
		}
		if slices.ContainsFunc(list, func(s subject) bool { return s.name == name }) {
			return nil, fmt.Errorf("--against names %s twice", name)
		}
		list = append(list, subject{name, action, target})
	}
	if len(list) == 0 {
		list = []subject{{}}
	}
	return list, nil
}

// readCases reads and validates the whole file before any task is submitted.
func readCases(path string) (cases []evalCase, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	tasks := readTasks(f, nil)
	for {
		var x evalCase
		switch _, err := tasks.decode(&x); {
		case errors.Is(err, io.EOF) && len(cases) > 0:
			return cases, nil
		case errors.Is(err, io.EOF):
			return nil, fmt.Errorf("%s has no tasks", path)
		case err != nil:
			return nil, fmt.Errorf("%s, task %d: %w", path, len(cases)+1, err)
		case len(x.Expect) == 0:
			return nil, fmt.Errorf("%s, task %d: expect is missing; set it to the correct result", path, len(cases)+1)
		case x.IdempotencyKey != "":
			return nil, fmt.Errorf("%s, task %d: remove idempotency_key, which would prevent repeated runs", path, len(cases)+1)
		case len(cases) == maxCases:
			return nil, fmt.Errorf("%s has more than %d tasks", path, maxCases)
		}
		cases = append(cases, x)
	}
}

// evaluation collects the results of one run.
type evaluation struct {
	cl     *client.Client
	queue  *evalQueue
	mu     sync.Mutex // guards the fields below
	scores map[string]*evalScore
	wrong  []evalWrong
	err    error
}

// runCase runs a case once. Retries are off unless the case sets a retry policy, because they would
// inflate the score.
func (e *evaluation) runCase(ctx context.Context, number int, x evalCase, s subject) {
	if s.name != "" {
		x.Action, x.Target = s.action, s.target
	}
	if x.RetryPolicy == nil {
		x.RetryPolicy = &api.RetryPolicy{MaxRetries: new(int)}
	}
	v, err := e.cl.Submit(ctx, x.TaskSpec)
	if err != nil {
		e.fail(fmt.Errorf("task %d: %w", number, err))
		return
	}
	capability := x.Action + ":" + x.Target
	e.queue.add(capability, v.TaskID)
	defer e.queue.remove(capability, v.TaskID)
	t, err := e.cl.Wait(ctx, v.TaskID)
	if err != nil && ctx.Err() != nil {
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		t, err = e.cl.Cancel(end, v.TaskID, "the evaluation ended")
	}
	if err != nil {
		e.fail(fmt.Errorf("task %d: %w", number, err))
		return
	}
	e.count(number, cmp.Or(s.name, t.AgentID, "nobody"), &t, x.Expect)
}

func (e *evaluation) fail(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.err = cmp.Or(e.err, err)
}

func (e *evaluation) count(number int, name string, t *api.Task, expect json.RawMessage) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.scores[name]
	if s == nil {
		s = &evalScore{Name: name}
		e.scores[name] = s
	}
	s.Of++
	if t.CompletedAt != nil {
		s.took = append(s.took, t.CompletedAt.Sub(t.CreatedAt).Seconds())
	}
	if t.State == "completed" && text.Same(t.Result, expect) {
		s.Right++
		return
	}
	e.wrong = append(e.wrong, evalWrong{Name: name, Case: number, TaskID: t.TaskID, State: t.State, Result: t.Result, Expect: expect})
}

func (e *evaluation) report(subjects []subject) (r evalReport) {
	for _, s := range e.scores {
		s.Share = float64(s.Right) / float64(s.Of)
		s.Low, s.High = wilson(s.Right, s.Of)
		if slices.Sort(s.took); len(s.took) > 0 {
			s.Seconds = s.took[len(s.took)/2]
		}
		r.Scores = append(r.Scores, *s)
	}
	place := func(s evalScore) int {
		return slices.IndexFunc(subjects, func(x subject) bool { return x.name == s.Name })
	}
	slices.SortFunc(r.Scores, func(a, b evalScore) int {
		return cmp.Or(cmp.Compare(place(a), place(b)), cmp.Compare(a.Name, b.Name))
	})
	if len(r.Scores) == 2 {
		d := scoreDifference(r.Scores[0], r.Scores[1])
		r.Difference = &d
	}
	slices.SortFunc(e.wrong, func(a, b evalWrong) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Case, b.Case)) })
	r.Wrong = e.wrong
	return r
}

// confidence is the z-score of a two-sided 95% confidence interval.
const confidence = 1.959964

// wilson returns the 95% Wilson score interval of a proportion, which stays accurate for few trials
// and near 0 and 1. See E. B. Wilson, "Probable inference, the law of succession, and statistical
// inference", 1927.
func wilson(right, of int) (low, high float64) {
	if of == 0 {
		return 0, 1
	}
	n, z2 := float64(of), confidence*confidence
	p := float64(right) / n
	middle := (p + z2/(2*n)) / (1 + z2/n)
	margin := confidence / (1 + z2/n) * math.Sqrt(p*(1-p)/n+z2/(4*n*n))
	return max(middle-margin, 0), min(middle+margin, 1)
}

// scoreDifference returns b's pass rate minus a's, with a confidence interval. It uses method 10 of R. G.
// Newcombe, "Interval estimation for the difference between independent proportions", 1998.
func scoreDifference(a, b evalScore) evalScore {
	d := b.Share - a.Share
	return evalScore{Name: b.Name + " less " + a.Name, Share: d,
		Low:  d - math.Hypot(b.Share-b.Low, a.High-a.Share),
		High: d + math.Hypot(b.High-b.Share, a.Share-a.Low)}
}

func (c *evalCmd) show(con console, r evalReport) error {
	if !c.Wrong {
		r.Wrong = nil
	}
	if c.JSON {
		return printJSON(con.out, r)
	}
	percent := func(x float64) string { return fmt.Sprintf("%.1f%%", 100*x) }
	printList(con.out, "NAME CORRECT TOTAL SHARE 95%-INTERVAL MEDIAN", r.Scores, func(s evalScore) []string {
		return []string{s.Name, fmt.Sprint(s.Right), fmt.Sprint(s.Of), percent(s.Share), percent(s.Low) + "–" + percent(s.High), fmt.Sprintf("%.2f s", s.Seconds)}
	})
	if d := r.Difference; d != nil {
		verdict := "not statistically significant"
		if d.Low > 0 || d.High < 0 {
			verdict = "statistically significant"
		}
		if err := say(con.out, "\n%s: %+.1f points, interval %+.1f to %+.1f: %s\n", d.Name, 100*d.Share, 100*d.Low, 100*d.High, verdict); err != nil {
			return err
		}
	}
	for _, w := range r.Wrong {
		if err := say(con.out, "%s, task %d (%s, %s): %s, want %s\n", w.Name, w.Case, w.TaskID, w.State, text.Excerpt(w.Result), text.Excerpt(w.Expect)); err != nil {
			return err
		}
	}
	return nil
}

const (
	evalPollInterval = time.Second     // polling interval for stalled tasks
	evalStallWarning = 3 * time.Second // stall duration before a warning is printed
)

// evalQueue tracks an evaluation's unfinished tasks and reports why they are waiting.
type evalQueue struct {
	cl      *client.Client
	timeout time.Duration // stall timeout per capability; 0 means none
	out     io.Writer
	mu      sync.Mutex // guards the fields below
	open    map[string][]string
	ended   map[string]int
	idle    map[string]stall
}

// stall records the time at which a capability's tasks last made progress.
type stall struct {
	since  time.Time
	ended  int // number of the capability's tasks that had finished by then
	warned bool
}

func newEvalQueue(cl *client.Client, timeout time.Duration, out io.Writer) *evalQueue {
	return &evalQueue{cl: cl, timeout: timeout, out: out, open: map[string][]string{}, ended: map[string]int{}, idle: map[string]stall{}}
}

func (q *evalQueue) add(capability, id string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.open[capability] = append(q.open[capability], id)
}

func (q *evalQueue) remove(capability, id string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ended[capability]++
	if q.open[capability] = slices.DeleteFunc(q.open[capability], func(x string) bool { return x == id }); len(q.open[capability]) == 0 {
		delete(q.open, capability)
		delete(q.idle, capability)
	}
}

// watch polls until ctx is done. It calls stop when a capability exceeds the stall timeout.
func (q *evalQueue) watch(ctx context.Context, stop context.CancelCauseFunc) {
	for sleep(ctx, evalPollInterval) {
		for capability, ids := range q.stalled() {
			if err := q.explainStall(ctx, capability, ids); err != nil {
				stop(err)
				return
			}
		}
	}
}

// stalled returns the task IDs, by capability, that have waited long enough for a warning or a timeout.
func (q *evalQueue) stalled() map[string][]string {
	q.mu.Lock()
	defer q.mu.Unlock()
	found := map[string][]string{}
	for capability, ids := range q.open {
		x, ok := q.idle[capability]
		if !ok || x.ended != q.ended[capability] {
			q.idle[capability] = stall{since: time.Now(), ended: q.ended[capability]}
			continue
		}
		if idle := time.Since(x.since); idle >= evalStallWarning && !x.warned || q.timeout > 0 && idle >= q.timeout {
			found[capability] = slices.Clone(ids)
		}
	}
	return found
}

// explainStall prints why a capability's tasks are waiting. It prints nothing if an agent is running one of
// them. It returns an error once the stall timeout has passed.
func (q *evalQueue) explainStall(ctx context.Context, capability string, ids []string) error {
	for _, id := range ids {
		t, err := q.cl.Task(ctx, id, 0)
		if err != nil || t.CompletedAt != nil || t.State == "assigned" || t.State == "running" { // the goroutine waiting for the task reports errors
			q.mu.Lock()
			delete(q.idle, capability)
			q.mu.Unlock()
			return nil
		}
	}
	why, err := q.cl.Why(ctx, ids[0])
	if err != nil {
		return nil
	}
	q.mu.Lock()
	x, still := q.idle[capability]
	if still {
		q.idle[capability] = stall{since: x.since, ended: x.ended, warned: true}
	}
	q.mu.Unlock()
	if !still { // the last task finished meanwhile
		return nil
	}
	if !x.warned {
		say(q.out, "%s: task %s %s\n", capability, why.TaskID, why.Summary)
		for _, d := range why.Details {
			say(q.out, "  %s\n", d)
		}
	}
	if q.timeout > 0 && time.Since(x.since) >= q.timeout {
		return api.Errorf(504, 5, "nobody_came", api.RetryLater, "no agent took a task for %s within %s", capability, q.timeout).WithHint("quorate agent list --can %s", capability)
	}
	return nil
}
