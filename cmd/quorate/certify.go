package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/eval"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/agenttest"
)

// ownerCasesFlags select the eval set that a fleet requires or an agent is tested on.
type ownerCasesFlags struct {
	Cases        string `env:"-" placeholder:"FILE" help:"Eval set with your own cases, in any format that quorate eval reads."`
	MinScore     string `env:"-" placeholder:"SHARE" help:"Share of the cases that must be correct, from 0.5 to 1, or a percentage. Default: 0.9."`
	evalSetFlags `embed:"" group:"Fields and scorers of --cases"`
}

// readCases returns the eval set and its minimum score. The set is nil without --cases.
func (f *ownerCasesFlags) readCases(con console) (*eval.Set, float64, error) {
	switch {
	case f.Cases == "" && !reflect.ValueOf(*f).IsZero():
		return nil, 0, usageError{errors.New("--min-score and the flags for fields and scorers need --cases FILE")}
	case f.Cases == "":
		return nil, 0, nil
	}
	score, err := parseShare(cmp.Or(f.MinScore, fmt.Sprint(api.DefaultMinScore)))
	if err == nil {
		err = api.CheckMinScore(*score)
	}
	if err != nil {
		return nil, 0, usageError{fmt.Errorf("--min-score: %w", err)}
	}
	set, err := f.read(f.Cases, con)
	if err != nil {
		return nil, 0, err
	}
	printCaseNotes(con, set)
	if len(set.Cases) < agenttest.MinCases {
		return nil, 0, usageError{fmt.Errorf("a certificate requires at least %d distinct cases, and the set has %d; add cases", agenttest.MinCases, len(set.Cases))}
	}
	if err := set.CheckLeaks(*score, f.AllowAnswerIn); err != nil {
		return nil, 0, usageError{fmt.Errorf("these cases cannot certify an agent: %w", err)}
	}
	set.RejectEchoes = true
	return set, *score, nil
}

type agentDemandCmd struct {
	apiFlags        `embed:""`
	Fleet           string   `default:"*" help:"Fleet to show or change; * is the default for all fleets."`
	For             []string `placeholder:"ACTION:TARGET=TIER" help:"Certificate tier required for a capability: blueprint, ready or certified. * is a wildcard. Append ,sha256:HEX,SCORE to require an eval set by its digest. Replaces the fleet's previous requirements."`
	Remove          bool     `help:"Remove the fleet's requirements, so that the default applies."`
	JSON            bool     `name:"json" help:"Print JSON."`
	ownerCasesFlags `embed:""`
}

func (*agentDemandCmd) Help() string {
	return `A certificate of the required tier or a higher one meets a requirement. The tier blueprint is the exception: it needs a certificate with the test "blueprint", while that blueprint is verified.

--cases requires a score of at least --min-score on exactly that set. Naming sets by digest allows a different set for each capability.

An uncertified agent that declares the action itself gets not_certified. A task must meet every requirement that matches it. Certificates are checked before every lease; a running task may finish. Requirements set for the fleet * apply to every fleet that has none of its own.

PUT /v1/fleets/FLEET/certification takes {"demands":[{"capability":"deploy:*","tier":"certified","eval_set":"sha256:…","min_score":0.95}]}.`
}

// demands parses --for, which kong has split at commas, and adds the eval set of --cases.
func (c *agentDemandCmd) demands(con console) (list []api.TierDemand, err error) {
	for _, s := range c.For {
		what, tier, ok := strings.Cut(s, "=")
		score, notNumber := strconv.ParseFloat(s, 64)
		switch last := len(list) - 1; {
		case ok:
			list = append(list, api.TierDemand{Capability: what, Tier: tier})
		case last >= 0 && list[last].EvalSet == "" && strings.HasPrefix(s, "sha256:"):
			list[last].EvalSet = s
		case last >= 0 && list[last].EvalSet != "" && list[last].MinScore == 0 && notNumber == nil && score != 0:
			list[last].MinScore = score
		default:
			return nil, usageError{fmt.Errorf("%q is not ACTION:TARGET=TIER, such as deploy:*=certified", s)}
		}
	}
	set, score, err := c.readCases(con)
	if err != nil || set == nil {
		return list, err
	}
	if c.Remove || !slices.ContainsFunc(list, func(d api.TierDemand) bool { return d.EvalSet == "" }) {
		return nil, usageError{errors.New("--cases needs --for ACTION:TARGET=TIER, and no --remove")}
	}
	digest := set.Digest()
	for i := range list {
		if d := &list[i]; d.EvalSet == "" {
			d.EvalSet, d.MinScore = digest, score
		}
	}
	return list, nil
}

// Run shows or sets a fleet's certificate requirements.
func (c *agentDemandCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	demands, err := c.demands(con)
	if err != nil {
		return err
	}
	var v api.FleetCertification
	switch {
	case c.Remove:
		if err = cl.RemoveFleetCertification(ctx, c.Fleet); err == nil {
			v, err = cl.FleetCertification(ctx, c.Fleet)
		}
	case len(demands) > 0:
		v, err = cl.SetFleetCertification(ctx, api.FleetCertification{FleetID: c.Fleet, Demands: demands})
	default:
		v, err = cl.FleetCertification(ctx, c.Fleet)
	}
	switch {
	case err != nil || c.JSON:
		return asJSON(con, v, err)
	case len(v.Demands) == 0 && v.OnlyAgent == "":
		return say(con.out, "fleet %s: no certificate is needed\n", c.Fleet)
	case v.OnlyAgent != "":
		say(con.out, "fleet %s: only agent %s receives its tasks\n", c.Fleet, v.OnlyAgent)
	}
	for _, d := range v.Demands {
		cases := ""
		if d.EvalSet != "" {
			cases = fmt.Sprintf(" and %.4g%% on eval set %s", 100*d.MinScore, d.EvalSet)
		}
		say(con.out, "fleet %s: %s requires certificate tier %s%s\n", c.Fleet, d.Capability, d.Tier, cases)
	}
	return nil
}

type agentTestCmd struct {
	apiFlags        `embed:""`
	ID              string        `arg:"" help:"Agent ID. The agent must be running."`
	Can             string        `placeholder:"ACTION:TARGET" help:"Capability to test. Default: the agent's first capability, or the first that covers the cases."`
	Limit           time.Duration `help:"Time limit for one test or case, in addition to the time that a test asks the agent to work; the whole run has none. Default: 2m for each case and the first general test; later tests get four times as long as the first took, and at least 12s."`
	Skip            []string      `placeholder:"TEST" help:"Tests to skip, such as those for a role that the agent does not have. The certificate omits them."`
	Out             string        `short:"o" placeholder:"FILE" help:"Save the report to this file. Its SHA-256 is recorded in the certificate and the audit log."`
	JSON            bool          `name:"json" help:"Print the report as JSON."`
	ownerCasesFlags `embed:""`
}

func (*agentTestCmd) Help() string {
	return `The agent receives test tasks in a temporary fleet of its own. Without --cases, they test how it handles failures. Run "quorate help agent-tests" for the list of tests and a script that passes them.

With --cases, the agent gets only your cases, and may reject all other input. Each case runs once, and an error or a timeout counts as wrong. Cases with the same capability, description, input and context count as one. One case is repeated with a secret added to its context, which must stay out of the result and the logs.

Passing the cases earns the tier certified for the tested capability only. Further runs for the same version add to the certificate, up to 32 results. A certificate expires with its oldest result.

Exit codes: 0 the agent is certified, 1 a test failed, 2 usage error.

The action of a capability selects a role test:

  - build or builder returns {"language":"go","source":"…"}. The suite checks the syntax, and that javascript or sh (Bash) declares the function longest. For go, it checks the signature, and fully type-checks a file without imports.
  - review or reviewer gets code, and returns {"lines":["3",…]}.
  - test or tester gets a function, and returns {"cases":[{"age":30,"km":5,"want":2},…]}.
  - document or documenter gets a Go package, and returns {"functions":[{"name":"…","parameters":["…"],"text":"…"}]}.
  - comply or compliance gets actions, and returns {"lines":["a1",…]}.
  - audit or auditor gets a log that differs on each run. It returns {"lines":["t3","407",…]}, with exactly the missing sequence numbers and the tasks that lacked a timely independent approval.
  - orchestrate or orchestrator returns no result. It hands off the task to the agent in "to", which is named after the test fleet.

With the function get from the script in "quorate help agent-tests", the handoff is one line:

	quorate handoff give "$(get to)" --pending "the sum is $(get 'numbers | add')" --wait`
}

func (c *agentTestCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.Limit < 0 {
		return usageError{fmt.Errorf("--limit %s must not be negative", c.Limit)}
	}
	failed := 0
	cfg := agenttest.Config{Client: cl, AgentID: c.ID, Can: c.Can, Limit: c.Limit, Skip: c.Skip, On: func(t api.AgentTest) {
		if t.Outcome == api.TestFailed {
			failed++
		}
		if !c.JSON {
			say(con.out, "%-17s %-8s %5.1f s  %s\n", t.Name, t.Outcome, t.Seconds, t.Detail)
		}
	}}
	if err := c.addCases(ctx, con, &cfg); err != nil {
		return err
	}
	r, err := agenttest.Run(ctx, cfg)
	if err != nil {
		return err
	}
	if c.Out != "" {
		if err := os.WriteFile(c.Out, r.JSON, 0o644); err != nil {
			return fileError(err)
		}
	}
	if c.JSON {
		if err := printJSON(con.out, map[string]any{"report": r.Report, "sha256": fmt.Sprintf("%x", sha256.Sum256(r.JSON)), "certificate": r.Earned}); err != nil {
			return err
		}
	}
	switch {
	case r.Refusal != nil:
		return r.Refusal
	case !c.JSON:
		say(con.out, "\nagent %s is %s until %s: quorate agent certificate %s\n", c.ID, r.Earned.Tier, r.Earned.ExpiresAt.Format(time.DateOnly), c.ID)
	}
	if failed > 0 {
		return api.Errorf(403, 6, "tests_failed", api.RetryNo, "agent %s failed %d of %d tests", c.ID, failed, len(r.Report.Tests)).WithHint("run `quorate help agent-tests` for each test's requirements and a script that passes")
	}
	return nil
}

// addCases adds the eval set of --cases to a test, and chooses the capability.
func (c *agentTestCmd) addCases(ctx context.Context, con console, cfg *agenttest.Config) error {
	set, score, err := c.readCases(con)
	if err != nil || set == nil {
		return err
	}
	if cfg.Can == "" {
		a, err := cfg.Client.Agent(ctx, c.ID)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(a.Capabilities, func(k api.Capability) bool { return coversCases(k.Action+":"+k.Target, set) })
		if i < 0 {
			return usageError{fmt.Errorf("no capability of agent %s covers all the cases; send them to one with --can", c.ID)}
		}
		cfg.Can = a.Capabilities[i].Action + ":" + a.Capabilities[i].Target
	}
	unnamed := slices.ContainsFunc(set.Cases, func(x eval.Case) bool { return x.Task.Action == "" || x.Task.Target == "" })
	redirect := unnamed || !coversCases(cfg.Can, set)
	cfg.Cases = &agenttest.Cases{Digest: set.Digest(), MinScore: score, Run: func(ctx context.Context, to agenttest.CaseRun) (agenttest.CaseResults, error) {
		subject := eval.Subject{Name: c.ID}
		if redirect {
			subject.Action, subject.Target = to.Action, to.Target
		}
		report, err := eval.Run(ctx, set, eval.Config{Client: cfg.Client, Subjects: []eval.Subject{subject}, Timeout: to.Limit, Stall: to.Limit, Log: con.err,
			Prepare: func(t *api.TaskSpec) { t.FleetID, t.ParentTaskID = to.FleetID, "" }})
		if err != nil {
			return agenttest.CaseResults{}, err
		}
		printRun(con, report)
		return caseResults(set, report.Outcomes), nil
	}}
	return nil
}

// coversCases reports whether a capability covers every action and target that the cases name.
func coversCases(capability string, set *eval.Set) bool {
	action, target, _ := strings.Cut(capability, ":")
	covers := func(has, needs string) bool { return has == "*" || needs == "" || has == needs }
	return !slices.ContainsFunc(set.Cases, func(x eval.Case) bool { return !covers(action, x.Task.Action) || !covers(target, x.Task.Target) })
}

func caseResults(set *eval.Set, outcomes []eval.Outcome) agenttest.CaseResults {
	got := agenttest.CaseResults{Cases: len(set.Cases)}
	for i := range outcomes {
		if o := &outcomes[i]; o.Verdict == eval.Correct {
			got.Correct, got.Example = got.Correct+1, o.TaskID
		} else if got.Problem == "" {
			got.Problem = fmt.Sprintf("case %d: %s: %s", o.Case, o.Verdict, short(o.Reason, 160))
		}
	}
	return got
}
