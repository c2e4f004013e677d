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
	Difference *evalScore  `json:"difference,omitempty"` // second share minus first share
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

// subject is a named capability under test. The zero value uses each case's own capability.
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

// scoreDifference returns b's share minus a's, with a confidence interval. It uses method 10 of R. G.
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
