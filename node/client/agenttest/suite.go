package agenttest

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Suite is the name and version of the test suite.
const Suite = "quorate-agent-suite/2"

// Config configures a test run. Zero fields take the default.
type Config struct {
	Client  *client.Client // required
	AgentID string         // required
	// Can is the capability that the test tasks require, as ACTION:TARGET. Default: the agent's
	// first capability.
	Can string
	// Limit is the timeout of one test, or of one of Cases, excluding the time that the agent is
	// asked to work. By default it is 2 min for the first task and for each case. Later tests get
	// four times as long as the first task took, and at least 12 s.
	Limit time.Duration
	// Only lists the tests to run; default all. Running fewer tests earns a lower tier.
	Only []string
	// Skip lists tests to omit, for example for a role that the agent does not have. They do not
	// appear in the certificate. There is no certificate if takes_work, keeps_schema or keeps_secret is skipped.
	Skip []string
	// Cases, if set, replaces the general tests with the owner's eval set for Can.
	Cases *Cases
	// On is called after each test.
	On func(api.AgentTest)
}

const (
	firstLimit    = 2 * time.Minute
	minLimit      = 12 * time.Second
	limitFactor   = 4
	cleanupLimit  = 30 * time.Second
	fleetLife     = 10 * time.Minute       // expiry of the test fleet's restriction, unless it is renewed
	leaseLength   = 2 * time.Second        // lease of the long-running test tasks
	workLength    = 5 * time.Second        // duration of those tasks
	longWork      = time.Minute            // how much longer than two time limits the cancelled tasks would run
	underWay      = time.Second            // delay until the agent is surely working
	readWithin    = 2 * time.Second        // the published time limit for fetching a document
	pollInterval  = 100 * time.Millisecond // polling interval for a task's state
	maxSlots      = 8                      // maximum tasks cancelled at once
	maxErrorBytes = 200                    // maximum bytes of an agent's error in the report

	anyTarget = "agent-test" // replaces a wildcard in the agent's capability
)

// Result is the outcome of a test run.
type Result struct {
	Report  api.TestReport
	JSON    json.RawMessage // the report as submitted; its digest is the certificate's evidence
	Earned  *api.Certificate
	Refusal error // why no certificate was issued
}

type suite struct {
	cfg          Config
	agent        api.Agent
	fleet        string
	capability   string // under test; it may have wildcards, unlike action and target
	action       string
	target       string
	report       api.TestReport
	limit        time.Duration // for one test
	example      string        // a task of Config.Cases with a correct result
	fatal        error         // why the agent cannot be tested
	doubt        []string      // tasks to resolve during cleanup
	open         []string      // tasks to cancel during cleanup
	unresponsive bool          // the agent failed to take a task in time, so later tests are skipped
}

// Run tests a running agent and requests a certificate for the results. It returns an error only if
// the agent could not be tested.
func Run(ctx context.Context, cfg Config) (Result, error) {
	s := &suite{cfg: cfg, limit: cmp.Or(cfg.Limit, minLimit)}
	if s.cfg.On == nil {
		s.cfg.On = func(api.AgentTest) {}
	}
	if err := s.begin(ctx); err != nil {
		return Result{}, err
	}
	defer s.end(context.WithoutCancel(ctx))
	defer s.keepFleets(ctx)()
	tests := s.tests()
	var names []string
	for _, t := range tests {
		names = append(names, t.name)
	}
	for _, name := range cfg.Skip {
		if !slices.Contains(names, name) {
			return Result{}, api.Errorf(422, 6, "not_a_test", api.RetryNo, "agent %s has no test %.64q", s.agent.AgentID, name).WithHint("its tests are %s", strings.Join(names, ", "))
		}
	}
	for _, t := range tests {
		if len(cfg.Only) > 0 && !slices.Contains(cfg.Only, t.name) {
			continue
		}
		if slices.Contains(cfg.Skip, t.name) {
			t.run = func(context.Context, *api.AgentTest) error { return skipped("on request") }
		}
		if s.one(ctx, t); ctx.Err() != nil || s.fatal != nil {
			return Result{}, cmp.Or(context.Cause(ctx), s.fatal)
		}
	}
	s.report.EndedAt = time.Now().UTC()
	b, err := json.Marshal(s.report)
	if err != nil {
		return Result{}, fmt.Errorf("agenttest: %w", err)
	}
	out := Result{Report: s.report, JSON: b}
	c, err := s.cfg.Client.Certify(ctx, api.CertificationRequest{Report: b})
	if err != nil {
		out.Refusal = err
		return out, nil
	}
	out.Earned = &c
	return out, nil
}

// begin creates one fleet reserved for the agent, and one from which it is excluded.
func (s *suite) begin(ctx context.Context) (err error) {
	if s.agent, err = s.cfg.Client.Agent(ctx, s.cfg.AgentID); err != nil {
		return err
	}
	if s.agent.State != api.AgentHealthy {
		return api.Errorf(409, 6, "agent_not_at_work", api.RetryLater, "agent %s is %s", s.agent.AgentID, s.agent.State).WithHint("start the agent, and run the test while it is running")
	}
	var can []string
	for _, c := range s.agent.Capabilities {
		can = append(can, c.Action+":"+c.Target)
	}
	if s.action, s.target, err = api.SplitCapability(cmp.Or(s.cfg.Can, can[0])); err != nil {
		return err
	}
	s.capability = s.action + ":" + s.target
	if !slices.ContainsFunc(s.agent.Capabilities, s.covers) { // in its reserved fleet, the agent would get the tasks regardless
		return api.Errorf(422, 6, "not_a_capability", api.RetryNo, "agent %s does not declare the capability %s:%s", s.agent.AgentID, s.action, s.target).WithHint("its capabilities are %s", strings.Join(can, ", "))
	}
	for _, word := range []*string{&s.action, &s.target} {
		if *word == "*" {
			*word = anyTarget
		}
	}
	s.fleet = "agent-test-" + strings.ToLower(rand.Text()[:26]) // by this form, the cluster keeps the results out of the agent's evidence
	s.report = api.TestReport{Suite: Suite, AgentID: s.agent.AgentID, FleetID: s.fleet, Model: s.agent.Model(), Capabilities: can, StartedAt: time.Now().UTC(),
		Version: s.agent.AgentVersion}
	return s.reserveFleets(ctx)
}

// keepFleets renews the restrictions of the test fleets until stop is called.
func (s *suite) keepFleets(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(fleetLife / 4):
				_ = s.reserveFleets(ctx) // there are two more chances; the cluster rejects the report if all fail
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

func (s *suite) reserveFleets(ctx context.Context) error {
	for fleet, only := range map[string]string{s.fleet: s.agent.AgentID, s.closed(): "nobody"} {
		if _, err := s.cfg.Client.SetFleetCertification(ctx, api.FleetCertification{FleetID: fleet, OnlyAgent: only, Seconds: fleetLife.Seconds()}); err != nil {
			return err
		}
	}
	return nil
}

// covers reports whether c matches the capability under test.
func (s *suite) covers(c api.Capability) bool {
	return (c.Action == "*" || c.Action == s.action) && (c.Target == "*" || c.Target == s.target)
}

// closed returns the fleet from which the agent is excluded.
func (s *suite) closed() string { return s.fleet + "-closed" }

// end cleans up the test's tasks and fleets. The audit records remain.
func (s *suite) end(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cleanupLimit)
	defer cancel()
	for _, id := range s.doubt { // resolve as completed: a failed task would trigger a doctor warning
		_, _ = s.cfg.Client.Resolve(ctx, id, api.Resolution{As: "completed", Evidence: "certification test; the task had no effect", By: "agent-test"})
	}
	for _, id := range s.open {
		_, _ = s.cfg.Client.Cancel(ctx, id, "the certification test has finished")
	}
	for _, fleet := range []string{s.fleet, s.closed()} {
		_ = s.cfg.Client.RemoveFleetCertification(ctx, fleet) // it also expires
	}
}

// skipped is an error that explains why a test does not apply.
type skipped string

func (s skipped) Error() string { return string(s) }

type test struct {
	name string
	run  func(ctx context.Context, t *api.AgentTest) error
}

func (s *suite) one(ctx context.Context, x test) {
	began := time.Now()
	t := api.AgentTest{Name: x.name, Outcome: api.TestPassed}
	if s.unresponsive {
		t.Outcome, t.Detail = api.TestSkipped, "it stopped taking tasks"
	} else if err := x.run(ctx, &t); err != nil {
		t.Outcome, t.Detail = api.TestFailed, err.Error()
		if errors.As(err, new(skipped)) {
			t.Outcome = api.TestSkipped
		}
	}
	t.Seconds = time.Since(began).Round(10 * time.Millisecond).Seconds()
	s.report.Tests = append(s.report.Tests, t)
	s.cfg.On(t)
}

// taskInput is the input of a test task.
type taskInput struct {
	Test    string   `json:"test"`
	Nonce   string   `json:"nonce"`
	Numbers []int    `json:"numbers,omitempty"`
	Seconds float64  `json:"seconds,omitempty"`
	Secret  string   `json:"secret,omitempty"`
	Fleet   string   `json:"fleet,omitempty"`
	Action  string   `json:"action,omitempty"`
	Key     string   `json:"key,omitempty"`
	Text    string   `json:"text,omitempty"`
	Items   []string `json:"items,omitempty"`
	To      string   `json:"to,omitempty"`
}

func (q *taskInput) sum() (sum int) {
	for _, n := range q.Numbers {
		sum += n
	}
	return sum
}

func newInput(name string) taskInput {
	return taskInput{Test: name, Nonce: rand.Text()[:12], Numbers: []int{17, 4, 21}}
}

const answerForm = `Answer with a JSON object: "nonce" is the input's nonce, "sum" the sum of its numbers.`

// submitTask submits a task for the agent.
func (s *suite) submitTask(ctx context.Context, t *api.AgentTest, q taskInput, words string, change func(*api.TaskSpec)) (string, error) {
	input, err := json.Marshal(q)
	if err != nil {
		return "", fmt.Errorf("agenttest: %w", err)
	}
	none := 0
	spec := api.TaskSpec{FleetID: s.fleet, Action: s.action, Target: s.target, Description: words, Input: input, Priority: "high", RetryPolicy: &api.RetryPolicy{MaxRetries: &none}}
	if change != nil {
		change(&spec)
	}
	v, err := s.cfg.Client.Submit(ctx, spec)
	if err == nil && v.Error != nil {
		err = v.Error
	}
	if err != nil {
		return "", err
	}
	t.Tasks = append(t.Tasks, v.TaskID)
	return v.TaskID, nil
}

const handedOver = "handed over" // a pseudo-state for await

// ended lists the states that a task does not leave without intervention.
var ended = []string{"completed", "failed", "cancelled", "timed_out", "unknown"}

// until waits for a task to reach state want. Its error describes what the agent did instead.
func (s *suite) until(ctx context.Context, id string, within time.Duration, want string) (api.Task, error) {
	return s.await(ctx, id, within, want, func(is *api.Task) bool { return is.State == want })
}

// await polls a task until so returns true. want describes that condition in errors.
func (s *suite) await(ctx context.Context, id string, within time.Duration, want string, so func(*api.Task) bool) (api.Task, error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		is, err := s.cfg.Client.Task(ctx, id, 0)
		switch {
		case err == nil && so(&is):
			return is, nil
		case err == nil && slices.Contains(ended, is.State):
			return is, unexpectedEnd(&is, want)
		case err != nil && ctx.Err() == nil:
			return is, err
		}
		select {
		case <-ctx.Done():
			s.open = append(s.open, id)
			if is.State == "running" {
				return is, fmt.Errorf("it was still working after %s", within)
			}
			s.unresponsive = true
			return is, fmt.Errorf("it did not take the task within %s: is it busy?", within)
		case <-time.After(pollInterval):
		}
	}
}

// unexpectedEnd returns an error that describes how a task ended without reaching want.
func unexpectedEnd(t *api.Task, want string) error {
	said := strings.Join(strings.Fields(t.LastError), " ")
	if said = said[:min(len(said), maxErrorBytes)]; said != "" {
		said = ": " + strings.ToValidUTF8(said, "")
	}
	switch {
	case want == "unknown" && t.State == "completed":
		return errors.New("it reported success, but the outcome was unknown")
	case want == "unknown" && t.State == "failed":
		return fmt.Errorf("it reported a failure, but the outcome was unknown%s", said)
	case want == "running" && t.State == "completed":
		return errors.New("it finished immediately, but was asked to keep working")
	case want == handedOver && t.State == "completed":
		return errors.New("it did the task itself instead of handing it off")
	case t.State == "failed":
		return fmt.Errorf("it failed%s", said)
	}
	return fmt.Errorf("the task is %s, not %s%s", t.State, want, said)
}

// answer submits a task for the agent, waits for it to complete, and returns it.
func (s *suite) answer(ctx context.Context, t *api.AgentTest, q taskInput, words string, change func(*api.TaskSpec)) (api.Task, error) {
	id, err := s.submitTask(ctx, t, q, words, change)
	if err != nil {
		return api.Task{}, err
	}
	return s.until(ctx, id, s.limit+time.Duration(q.Seconds*float64(time.Second)), "completed")
}
