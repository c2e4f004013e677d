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
	evalAhead = 64 // tasks that wait for an agent at a time
)

type evalCmd struct {
	apiFlags `embed:""`
	File     string        `arg:"" help:"Tasks with their answers: JSON objects as quorate submit --file takes them, with the result in expect."`
	Against  []string      `sep:"none" placeholder:"NAME=ACTION:TARGET" help:"Give every task to this capability instead of its own, and call what does it NAME. Say it twice to compare two versions, each with a capability of its own."`
	Repeat   int           `default:"1" help:"How often each task is done."`
	Within   time.Duration `default:"1h" help:"Tasks that have not ended then are cancelled, and count as wrong."`
	Wait     time.Duration `placeholder:"1m" help:"End, with exit code 1, when no agent has taken a task of some capability for so long; default as long as --within."`
	Wrong    bool          `help:"Show what was wrong, too."`
	JSON     bool          `name:"json" help:"Print JSON."`
}

// evalCase is a task with a known answer.
type evalCase struct {
	api.TaskSpec
	Expect json.RawMessage `json:"expect"`
}

// evalScore is what an agent, or a version, came to.
type evalScore struct {
	Name    string  `json:"name"`
	Right   int     `json:"right"`
	Of      int     `json:"of"`
	Share   float64 `json:"share"`
	Low     float64 `json:"low"` // of the 95 % confidence interval
	High    float64 `json:"high"`
	Seconds float64 `json:"median_seconds"`
	took    []float64
}

// evalReport compares the first two.
type evalReport struct {
	Scores     []evalScore `json:"scores"`
	Difference *evalScore  `json:"difference,omitempty"` // share of the second less that of the first
	Wrong      []evalWrong `json:"wrong,omitempty"`
}

type evalWrong struct {
	Name   string          `json:"name"`
	Case   int             `json:"case"` // from 1
	TaskID string          `json:"task_id"`
	State  string          `json:"state"`
	Result json.RawMessage `json:"result,omitempty"`
	Expect json.RawMessage `json:"expect"`
}

// Run gives the tasks to agents and counts right answers.
func (c *evalCmd) Run(ctx context.Context, con console) error {
	cases, err := readCases(c.File)
	if err != nil {
		return usageError{err}
	}
	subjects, err := c.subjects()
	if err != nil {
		return usageError{err}
	}
	cl, err := c.client()
	if err != nil {
		return err
	}
	defer cl.Close()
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
					e.one(ctx, i+1, cases[i], s)
				})
			}
		}
	}
	wait.Wait()
	if idle := new(api.Error); errors.As(context.Cause(ctx), &idle) {
		if err := c.show(con, e.report(subjects)); err != nil {
			return err
		}
		return idle
	}
	if e.err != nil {
		return e.err
	}
	return c.show(con, e.report(subjects))
}

// subject is what tasks are given to; the zero one is whoever can do them.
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

// readCases reads all of the file before anything is submitted.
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
			return nil, fmt.Errorf("%s, task %d: expect is missing: the result that is right", path, len(cases)+1)
		case x.IdempotencyKey != "":
			return nil, fmt.Errorf("%s, task %d: with an idempotency_key it would be done once", path, len(cases)+1)
		case len(cases) == maxCases:
			return nil, fmt.Errorf("%s has more than %d tasks", path, maxCases)
		}
		cases = append(cases, x)
	}
}

// evaluation gathers answers.
type evaluation struct {
	cl     *client.Client
	queue  *evalQueue
	mu     sync.Mutex // of the rest
	scores map[string]*evalScore
	wrong  []evalWrong
	err    error
}

// one has a task done once. A task has one attempt unless it says more: what counts is how
// often an answer is right.
func (e *evaluation) one(ctx context.Context, number int, x evalCase, s subject) {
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
	e.queue.enter(capability, v.TaskID)
	defer e.queue.leave(capability, v.TaskID)
	t, err := e.cl.Wait(ctx, v.TaskID)
	if err != nil && ctx.Err() != nil {
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		t, err = e.cl.Cancel(end, v.TaskID, "the evaluation is over")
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
		d := apart(r.Scores[0], r.Scores[1])
		r.Difference = &d
	}
	slices.SortFunc(e.wrong, func(a, b evalWrong) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Case, b.Case)) })
	r.Wrong = e.wrong
	return r
}

// confidence is how many standard deviations 95 % of a normal distribution are within.
const confidence = 1.959964

// wilson is the 95 % confidence interval of a share: E. B. Wilson, Probable inference, the law
// of succession, and statistical inference, 1927. It holds for few trials, and near 0 and 1.
func wilson(right, of int) (low, high float64) {
	if of == 0 {
		return 0, 1
	}
	n, z2 := float64(of), confidence*confidence
	p := float64(right) / n
	middle := (p + z2/(2*n)) / (1 + z2/n)
	reach := confidence / (1 + z2/n) * math.Sqrt(p*(1-p)/n+z2/(4*n*n))
	return max(middle-reach, 0), min(middle+reach, 1)
}

// apart is how much larger the share of b is, with the interval that R. G. Newcombe made of two
// of Wilson's (method 10 of Interval estimation for the difference between independent
// proportions, 1998).
func apart(a, b evalScore) evalScore {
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
	var rows [][]string
	for _, s := range r.Scores {
		rows = append(rows, []string{s.Name, fmt.Sprint(s.Right), fmt.Sprint(s.Of), percent(s.Share), percent(s.Low) + "–" + percent(s.High), fmt.Sprintf("%.2f s", s.Seconds)})
	}
	table(con.out, "NAME RIGHT OF SHARE 95%-INTERVAL MEDIAN", rows)
	if d := r.Difference; d != nil {
		says := "more cases may tell them apart"
		if d.Low > 0 || d.High < 0 {
			says = "that is no chance"
		}
		if err := say(con.out, "\n%s: %+.1f points, within %+.1f and %+.1f: %s\n", d.Name, 100*d.Share, 100*d.Low, 100*d.High, says); err != nil {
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
