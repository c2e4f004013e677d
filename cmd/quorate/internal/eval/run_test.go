package eval

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node/api"
)

// mockCluster finishes each task as its perform function says, after queueTime and workTime.
type mockCluster struct {
	perform    func(n int, t *api.Task) // n is the task's input; leaving State empty leaves the task queued
	agents     []string
	verdictErr error
	events     chan api.Event

	mu       sync.Mutex
	tasks    map[string]*api.Task
	verdicts map[string]api.TaskVerdict
}

const queueTime, workTime = 800 * time.Millisecond, 200 * time.Millisecond

func (m *mockCluster) Submit(_ context.Context, s api.TaskSpec) (api.SubmitVerdict, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.Action == "forbidden" {
		return api.SubmitVerdict{}, errors.New("forbidden")
	}
	id := fmt.Sprint("t", len(m.tasks))
	m.tasks[id] = &api.Task{TaskID: id, TaskSpec: s}
	return api.SubmitVerdict{TaskID: id}, nil
}

func (m *mockCluster) Wait(ctx context.Context, id string) (api.Task, error) {
	if ctxtime.Sleep(ctx, queueTime+workTime) {
		m.mu.Lock()
		t := m.tasks[id]
		n, _ := strconv.Atoi(string(t.Input))
		if m.perform(n, t); t.State != "" {
			t.CompletedAt = new(time.Now())
			m.mu.Unlock()
			m.events <- api.Event{Record: api.Record{TaskID: id, Time: time.Now(), AssignedAt: time.Now().Add(-2 * workTime), StartedAt: time.Now().Add(startReportDelay - workTime)}}
			return m.Task(ctx, id, 0)
		}
		m.mu.Unlock()
	}
	<-ctx.Done()
	return api.Task{}, ctx.Err()
}

func (m *mockCluster) Task(_ context.Context, id string, _ time.Duration) (api.Task, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return *m.tasks[id], nil
}

func (m *mockCluster) Cancel(ctx context.Context, id, _ string) (api.Task, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tasks[id].State, m.tasks[id].CompletedAt = "cancelled", new(time.Now())
	return *m.tasks[id], ctx.Err()
}

func (m *mockCluster) Why(_ context.Context, id string) (api.Why, error) {
	return api.Why{TaskID: id, Summary: "waits for an agent"}, nil
}

func (m *mockCluster) JudgeTask(_ context.Context, id string, v api.TaskVerdict) (api.Task, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.verdicts[id] = v
	return api.Task{}, m.verdictErr
}

func (m *mockCluster) Agents(context.Context, api.AgentFilter) (page api.AgentPage, _ error) {
	for _, id := range m.agents {
		page.Agents = append(page.Agents, api.Agent{Manifest: api.Manifest{AgentID: id}})
	}
	return page, nil
}

func (m *mockCluster) WatchEvents(ctx context.Context, _ api.EventRequest, connected func(), fn func(api.Event) error) error {
	for connected(); ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case ev := <-m.events:
			_ = fn(ev) // never fails
		}
	}
}

// scenario is an evaluation in virtual time. Its cases have the inputs 0, 1, … and all expect 1.
type scenario struct {
	mockCluster
	Config
	options Options
	cases   int
	within  time.Duration
	log     strings.Builder
}

func (s *scenario) run(t *testing.T) (r *Report, err error) {
	t.Helper()
	var file strings.Builder
	for i := range s.cases {
		fmt.Fprintf(&file, `{"action":"do","target":"it","input":%d,"expect":1}`, i)
	}
	set := mustRead(t, s.options, "c.jsonl", file.String())
	synctest.Test(t, func(t *testing.T) {
		s.tasks, s.verdicts, s.events = map[string]*api.Task{}, map[string]api.TaskVerdict{}, make(chan api.Event)
		s.Client, s.Log = &s.mockCluster, &s.log
		ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(s.within, time.Hour))
		defer cancel()
		r, err = Run(ctx, set, s.Config)
	})
	for id, task := range s.tasks {
		if task.CompletedAt == nil {
			t.Errorf("%s was left unfinished", id)
		}
	}
	return r, err
}

func answers(t *api.Task, agent string, correct bool) {
	t.State, t.AgentID, t.Result = "completed", agent, json.RawMessage(map[bool]string{true: "1", false: "0"}[correct])
}

// expectScores compares each score, as NAME CORRECT+WRONG+ERRORS+UNANSWERED.
func expectScores(t *testing.T, r *Report, err error, want string) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, s := range r.Scores {
		if got = append(got, fmt.Sprintf("%s %d+%d+%d+%d", s.Name, s.Right, s.Wrong, s.Errors, s.Unanswered)); s.Right+s.Wrong+s.Errors+s.Unanswered != s.Of {
			t.Errorf("%+v does not add up", s)
		}
	}
	if strings.Join(got, ", ") != want {
		t.Errorf("scores %q, want %s", got, want)
	}
}

var versions = []Subject{{Name: "v1", Action: "do", Target: "old"}, {Name: "v2", Action: "do", Target: "new"}}

func TestComparisonsArePairedByCase(t *testing.T) {
	// The two intervals overlap widely, but the new version loses every case in which they differ.
	s := &scenario{cases: 100, Config: Config{Subjects: versions}}
	s.perform = func(n int, t *api.Task) { answers(t, "a", n < 48 || n < 60 && t.Target == "old") }
	r, err := s.run(t)
	expectScores(t, r, err, "v1 60+40+0+0, v2 48+52+0+0")
	if d := r.Difference; !d.Significant || d.Won != 0 || d.Lost != 12 || !near(*d.P, 1./2048) || !near(d.Share, -.12) || d.High >= 0 {
		t.Errorf("%+v", d)
	}
	// Twenty repeats of one case that differs are still one case.
	s = &scenario{cases: 5, Config: Config{Subjects: versions, Repeat: 20}}
	s.perform = func(n int, t *api.Task) { answers(t, "a", n > 0 || t.Target == "old") }
	r, err = s.run(t)
	expectScores(t, r, err, "v1 100+0+0+0, v2 80+20+0+0")
	if d := r.Difference; d.Significant || d.Lost != 1 || *d.P != 1 || d.High < 0 || !near(r.Scores[0].Low, .5655) {
		t.Errorf("%+v, %+v", d, r.Scores[0])
	}
}

func TestAgentsThatShareCasesAreNotPaired(t *testing.T) {
	s := &scenario{cases: 41, within: time.Minute}
	s.perform = func(n int, t *api.Task) {
		if n < 40 {
			answers(t, fmt.Sprint("a", n%2), n%2 == 0)
		}
	}
	r, err := s.run(t)
	expectScores(t, r, err, "a0 20+0+0+0, a1 0+20+0+0")
	if all := r.Candidates(); r.Difference.Paired || r.Difference.P != nil || len(all) != 1 || all[0].Of != 41 || all[0].Unanswered != 1 {
		t.Errorf("%+v, %+v", r.Difference, all)
	}
}

func TestErrorsAreNotWrongAnswers(t *testing.T) {
	s := &scenario{cases: 5}
	s.perform = func(n int, t *api.Task) {
		answers(t, "a", n == 0)
		if n >= 2 {
			t.State, t.LastError = []string{"failed", "timed_out", "cancelled"}[n-2], "rate limit"
		}
	}
	r, err := s.run(t)
	expectScores(t, r, err, "a 1+1+2+1")
	if !r.Scored() || len(r.Wrong) != 1 || r.Errors[0].Reason != "rate limit" || !near(r.Scores[0].Seconds, workTime.Seconds()) {
		t.Errorf("%+v", r)
	}
	if good, bad := s.verdicts[r.Outcomes[0].TaskID], s.verdicts[r.Outcomes[1].TaskID]; len(s.verdicts) != 2 || !good.Correct || bad.Correct || bad.EvalSet != r.EvalSet {
		t.Errorf("verdicts %+v", s.verdicts)
	}
}

func TestPartialResults(t *testing.T) {
	s := &scenario{cases: 100, within: 3500 * time.Millisecond, Config: Config{Parallel: 2}}
	s.perform = func(_ int, t *api.Task) { answers(t, "a", true) }
	r, err := s.run(t)
	expectScores(t, r, err, "a 6+0+0+94")
	if len(s.tasks) != 8 || r.Scores[0].Share != .06 {
		t.Errorf("%d tasks, %+v", len(s.tasks), r.Scores)
	}
}

func TestFailuresKeepTheResults(t *testing.T) {
	s := &scenario{cases: 3, Config: Config{Subjects: versions, Stall: 5 * time.Second}}
	s.perform = func(_ int, t *api.Task) {
		if t.Target == "old" {
			answers(t, "a", true)
		}
	}
	r, err := s.run(t)
	expectScores(t, r, nil, "v1 3+0+0+0, v2 0+0+0+3")
	if e := new(api.Error); !errors.As(err, &e) || e.Code != "nobody_came" || strings.Count(s.log.String(), "do:new: task") != 1 || r.Difference != nil {
		t.Errorf("%v, %s, %+v", err, s.log.String(), r.Difference)
	}
	s = &scenario{cases: 3, Config: Config{Subjects: []Subject{{Action: "forbidden", Target: "it"}}}}
	if r, err = s.run(t); err == nil || r.Scores[0].Unanswered != 3 {
		t.Errorf("%v, %+v", err, r)
	}
	s = &scenario{cases: 3, Config: Config{Repeat: MaxRuns/3 + 1}}
	if r, err = s.run(t); r != nil || err == nil {
		t.Errorf("%v, %+v", err, r)
	}
}

func TestOnlyTheNamedAgentCounts(t *testing.T) {
	s := &scenario{cases: 10, Config: Config{Parallel: 1, Subjects: []Subject{{Name: "here", Agent: "here"}, {Name: "gone", Agent: "gone"}}}}
	s.perform = func(_ int, t *api.Task) { answers(t, "here", true) }
	r, err := s.run(t)
	expectScores(t, r, err, "here 10+0+0+0, gone 0+0+0+10")
	if len(s.tasks) != 10+namedAgentTries || len(s.verdicts) != len(s.tasks) {
		t.Errorf("%d tasks, %d verdicts", len(s.tasks), len(s.verdicts))
	}
}

func TestBrokenJudgeIsAnError(t *testing.T) {
	s := &scenario{cases: 5, options: Options{Judge: "judge:it"}}
	tries := map[string]int{}
	s.perform = func(_ int, t *api.Task) {
		if answers(t, "a", true); t.Action != "judge" {
			return
		}
		n := string(objectOf(t.Input)["input"])
		tries[n]++
		t.AgentID, t.Result = "j", json.RawMessage(map[string]string{"0": "true", "1": "false", "2": `{"error":"busy"}`, "3": "true", "4": "true"}[n])
		if n == "3" || n == "4" && tries[n] == 1 {
			t.State, t.LastError = "failed", "crashed"
		}
	}
	r, err := s.run(t)
	expectScores(t, r, err, "a 2+1+2+0")
	if len(s.verdicts) != 3 || tries["2"] != judgeTries || !strings.Contains(r.Errors[0].Reason, "busy") || r.Errors[1].Reason != "judge: crashed" {
		t.Errorf("%v, %v, %+v", s.verdicts, tries, r.Errors)
	}
	s.agents = []string{"a"}
	r, err = s.run(t)
	if expectScores(t, r, err, "a 0+0+5+0"); r.Scored() || !strings.Contains(r.Errors[0].Reason, "its own result") {
		t.Error(r.Errors[0].Reason)
	}
}

func TestJudgeAndReportGetCharactersNotEscapes(t *testing.T) {
	const want = `{"t":"<é>"}`
	s := &scenario{cases: 1, options: Options{Judge: "judge:it"}}
	s.perform = func(_ int, t *api.Task) {
		t.State, t.AgentID, t.Result = "completed", "a", json.RawMessage(`{"t":"\u003c\u00e9\u003e"}`)
		if t.Action == "judge" && strings.Contains(string(t.Input), want) && strings.Contains(string(t.Context), want) {
			t.AgentID, t.Result = "j", json.RawMessage("false")
		}
	}
	r, err := s.run(t)
	if expectScores(t, r, err, "a 0+1+0+0"); string(r.Outcomes[0].Result) != want {
		t.Errorf("%s", r.Outcomes[0].Result)
	}
}

func TestJudgeTaskIsACopyOfTheCase(t *testing.T) {
	s := &scenario{cases: 1, options: Options{Judge: "judge:it"}}
	keys := map[string]bool{}
	s.perform = func(_ int, t *api.Task) {
		answers(t, "a", true)
		if t.ParentTaskID == "t0" && strings.HasPrefix(t.IdempotencyKey, "copy-of-parent:") {
			keys[t.IdempotencyKey] = true
		}
	}
	if _, err := s.run(t); err != nil || len(keys) != judgeTries {
		t.Errorf("keys %v: %v", keys, err)
	}
}

func TestOlderClusterGetsOneWarning(t *testing.T) {
	s := &scenario{cases: 9, Config: Config{Parallel: 1}}
	s.perform, s.verdictErr = func(_ int, t *api.Task) { answers(t, "a", true) }, &api.Error{Status: 404, Code: "no_such_resource"}
	r, err := s.run(t)
	expectScores(t, r, err, "a 9+0+0+0")
	if len(s.verdicts) != 1 || r.Unreported != 9 || strings.Count(s.log.String(), "older release") != 1 {
		t.Errorf("%d requests, %d unreported: %s", len(s.verdicts), r.Unreported, s.log.String())
	}
}

func (*mockCluster) Dismiss(context.Context, string) (api.Task, error) { return api.Task{}, nil }
