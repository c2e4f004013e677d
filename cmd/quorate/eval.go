package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/eval"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/agenttest"
)

// evalSetFlags select the fields and scorers of an eval set.
type evalSetFlags struct {
	InputField      []string `env:"-" placeholder:"[NAME=]PATH" help:"Field to send as the task's input, such as question or data.text. Several fields, or one with a NAME, form an object. Default: the field input, or else an object of the fields with a usual name, such as question, context and choices."`
	ExpectField     string   `env:"-" placeholder:"PATH" help:"Field with the expected value. PATH[] accepts any element of a list. Default: a field with a usual name, such as expect, answer or ideal."`
	ResultField     string   `env:"-" placeholder:"PATH" help:"Score only this field of each result."`
	Scorer          string   `env:"-" placeholder:"NAME" help:"How to compare a result with the expected value: exact, prefix, numeric, contains, regex, schema, cel or judge. Default: exact; numeric for a value that ends in #### NUMBER; prefix for openai/evals."`
	Tolerance       string   `env:"-" placeholder:"AMOUNT" help:"Greatest difference that the numeric scorer accepts, such as 0.01 or 1%. Selects that scorer."`
	IgnoreCase      bool     `env:"-" help:"Ignore case in the scorers exact, prefix, contains and regex."`
	Schema          string   `env:"-" placeholder:"FILE" help:"JSON Schema that every result must match."`
	Expression      string   `env:"-" placeholder:"CEL" help:"Expression over input, result and expected that must be true. Replaces the default scorer."`
	Judge           string   `env:"-" placeholder:"ACTION:TARGET" help:"Capability of an agent that judges the results. Replaces the default scorer, and decides promptfoo's rubric assertions."`
	Rubric          string   `env:"-" placeholder:"TEXT" help:"Condition that the judge applies to every result."`
	IgnorePrompts   bool     `env:"-" help:"Do not render the prompts of a promptfoo configuration."`
	SkipUnsupported bool     `env:"-" help:"Skip and count the promptfoo assertions and tests that are not supported."`
	AllowAnswerIn   []string `env:"-" placeholder:"NAME" help:"Input field that may contain the answer, because the agent's job is to find it there."`
	First           int      `env:"-" placeholder:"N" help:"Use only the first N cases."`
}

// evalGates gives package eval the evaluators of quality gates.
var evalGates = eval.Gates{
	ReadVerdict: node.ReadVerdict,
	Compile: func(g api.Gate) (func(input, result, expected json.RawMessage) string, error) {
		check, err := node.CompileGate(g, "expected")
		return func(input, result, expected json.RawMessage) string { return check.Failures(input, result, expected) }, err
	},
}

// read reads a file of cases, or stdin for "-", and prints its warnings. Its errors are usage errors.
func (f *evalSetFlags) read(path string, con console) (*eval.Set, error) {
	o := eval.Options{InputFields: f.InputField, ExpectField: f.ExpectField, ResultField: f.ResultField, Scorer: f.Scorer, Tolerance: f.Tolerance,
		IgnoreCase: f.IgnoreCase, Expression: f.Expression, Judge: f.Judge, Rubric: f.Rubric, IgnorePrompts: f.IgnorePrompts, First: f.First,
		SkipUnsupported: f.SkipUnsupported, Stdin: con.in, Gates: evalGates}
	if f.Schema != "" {
		b, err := textfile.ReadFile(f.Schema)
		if err == nil {
			o.Schema, err = textfile.JSON(b)
		}
		if err != nil {
			return nil, usageError{fmt.Errorf("--schema: %w", err)}
		}
	}
	set, err := eval.Read(path, o)
	if err != nil {
		return nil, asUsage(err)
	}
	for _, warning := range set.Warnings {
		say(con.err, "warning: %s\n", warning)
	}
	return set, nil
}

// leakSample is the number of cases that eval checks for leaked answers. A certification checks all.
const leakSample = 200

type evalCmd struct {
	apiFlags     `embed:""`
	File         string   `arg:"" optional:"" help:"File of test cases: JSON Lines, JSON, YAML, CSV or TSV, including those of promptfoo and openai/evals. Use - for standard input."`
	Capability   string   `env:"-" aliases:"can" placeholder:"ACTION:TARGET" help:"Send every case to this capability. Default: the action and target of each case."`
	Against      []string `sep:"none" placeholder:"NAME=ACTION:TARGET" help:"Send every case to this capability and label the score NAME. Repeat the flag to compare versions."`
	Agent        []string `env:"-" placeholder:"ID" help:"Send every case to this agent. Repeat the flag to compare agents."`
	EachAgent    bool     `env:"-" help:"Send every case to each running agent that has the capability."`
	Fleet        string   `env:"-" help:"Fleet of the tasks. Default: that of each case, or else of the token."`
	evalSetFlags `embed:""`
	Repeat       int           `default:"1" help:"Number of times to run each case."`
	Parallel     int           `env:"-" placeholder:"N" help:"Unfinished tasks for each candidate. Default: 64 among all candidates."`
	Timeout      time.Duration `env:"-" placeholder:"DURATION" help:"Time limit for one case, without its time in the queue. Exceeding it counts as an error."`
	Within       time.Duration `default:"1h" help:"Overall timeout. Unfinished tasks are cancelled and count as unanswered."`
	Wait         time.Duration `placeholder:"DURATION" help:"Exit with 1 if no agent takes a task of some capability for this long. Default: wait until --within."`
	Threshold    string        `env:"-" aliases:"min-score" placeholder:"SHARE" help:"Exit with 1 unless every candidate answers at least this share of all cases correctly, such as 0.9 or 90%."`
	DryRun       bool          `env:"-" help:"Print the tasks and expected values as JSON Lines, and submit nothing."`
	Wrong        bool          `help:"Also list the wrong answers, and every error."`
	Out          string        `env:"-" placeholder:"FILE" help:"Write each run's result and verdict to this file as JSON Lines."`
	Withdraw     string        `env:"-" placeholder:"RUN" help:"Withdraw the verdicts of a mis-scored run, and their effect on evidence and certificates. A set's digest selects all its runs, including cases with their own session_id. Repeat the command if it is interrupted."`
	Reason       string        `env:"-" placeholder:"TEXT" help:"Reason for --withdraw, for the audit log."`
	Quiet        bool          `env:"-" help:"Do not print progress to standard error."`
	JSON         bool          `name:"json" help:"Print JSON."`
}

func (*evalCmd) Help() string {
	return `Each case gets one attempt unless it has a retry_policy. Tasks without a session_id share one that starts with eval-.

When --within expires, or on Ctrl-C, the command cancels its unfinished tasks and prints the results so far. If no agent takes the tasks, it prints why, and gives up after --wait if that is set.

Exit codes:

  - 0: at least one result was scored, and every candidate reached --threshold, if set. Agents that share the cases count by their total.
  - 1: a SHARE is below --threshold (below_threshold), nothing could be scored, --wait expired, the cluster rejected a task, or the command was interrupted.
  - 2: a flag or the file is invalid. Nothing was submitted.

The results have these columns:

  - SHARE: CORRECT divided by TOTAL, which includes errors and unanswered cases.
  - 95%-INTERVAL: The Wilson interval for the number of distinct cases. --repeat does not narrow it.
  - MEDIAN: The time from the start of a task to its completion, without the queue. It covers the tasks whose shards have a replica on the responding node.

Candidates are compared case by case. A failed attempt counts as not correct; unanswered and unscored runs are left out. With --repeat, the candidate with the higher share of correct runs wins the case.

  - The p-value comes from the exact two-sided sign test of cases won and lost, which is McNemar's exact test without repeats. A difference is significant below 0.05.
  - The interval is Newcombe's for paired proportions. It is widened to include 0 if the difference is not significant.
  - Up to five candidates are compared in all pairs, and more with the first. The p-values are Holm-adjusted.
  - Agents that shared the cases, and have fewer than half in common, are compared as independent samples and marked unpaired.

The scorer "numeric" reads a result as follows:

  - The final number is the one after the last #### or in the last \boxed{}, and otherwise the last in the text. It can be written as -1,234.5, "1 000", $18, 1e-3, 3/4, "1 1/2" or their LaTeX forms, and on its own also as 0,5. A unit such as m^2 is ignored.
  - An answer that is not a plain number is wrong for "numeric", such as 2\sqrt{3}, 2^{10}, 2x, 10-15, 10:30 or "5 million".
  - For "numeric", an expected value with several numbers and no marker is rejected. So is 1,234 or 1.234 in a table with semicolons, where it is ambiguous.

A CSV or TSV file is read as follows:

  - Text that is neither UTF-8 nor UTF-16 is read as Windows-1252, Excel's default, with a warning. A file that looks like another code page, or mixes encodings, is rejected. Similar code pages, such as Turkish, cannot be detected, so save as CSV UTF-8.
  - The delimiter is a comma, semicolon, tab or |, or the one in a first line such as sep=;.
  - Title rows above the header, empty rows and columns, and an unnamed first column are ignored.
  - Cells are text, so 007 stays 007. Only a cell that is the whole input and contains a JSON object or array is sent as JSON.
  - Spaces around a cell are removed unless they are within quotes.

--skip-unsupported skips unsupported promptfoo assertions, and counts them by type in a warning and in "skipped" of --json. It skips a whole test if no assertion remains, if its "threshold" depends on a skipped one, or if it has an unsupported setting. Unsupported settings of the whole file are still rejected. An unused --judge or --ignore-prompts only warns, so the same flags serve a folder of files.`
}

// Run submits the cases and prints the scores.
func (c *evalCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	switch {
	case (c.File == "") == (c.Withdraw == ""):
		return usageError{errors.New("name either a file of cases or --withdraw RUN")}
	case c.Withdraw != "" && (c.DryRun || len(c.Agent)+len(c.Against) > 0 || c.Capability != ""):
		return usageError{errors.New("--withdraw applies to a whole run; remove --dry-run, --agent, --against and --capability")}
	case c.Withdraw != "":
		return c.withdraw(ctx, con, cl)
	}
	set, err := c.read(c.File, con)
	if err != nil {
		return err
	}
	threshold, err := parseShare(c.Threshold)
	if err != nil {
		return usageError{fmt.Errorf("--threshold: %w", err)}
	}
	cfg := eval.Config{Client: cl, Fleet: c.Fleet, Repeat: c.Repeat, Parallel: c.Parallel, Timeout: c.Timeout, Stall: c.Wait}
	if cfg.Subjects, err = c.subjects(); err != nil {
		return usageError{err}
	}
	if !c.Quiet {
		printCaseNotes(con, set)
	}
	sample := eval.Set{Cases: set.Cases[:min(len(set.Cases), leakSample)]}
	if err := sample.CheckLeaks(api.DefaultMinScore, c.AllowAnswerIn); err != nil && len(set.Cases) >= agenttest.MinCases {
		say(con.err, "warning: %v\n", err)
	}
	if c.DryRun {
		return printCases(con.out, set)
	}
	if err := cfg.Validate(set); err != nil {
		return usageError{err}
	}
	if cfg.Subjects, err = c.perAgent(ctx, cl, set, cfg.Subjects); err != nil {
		return err
	}
	report, err := c.evaluate(ctx, con, set, cfg)
	if report == nil {
		return asUsage(err)
	}
	printRun(con, report)
	if e := c.show(con, report, threshold); e != nil || err != nil || ctx.Err() != nil {
		return cmp.Or(e, err, ctx.Err())
	}
	if low := belowThreshold(report, threshold); low != nil {
		return api.Errorf(422, 6, "below_threshold", api.RetryNo, "%s answered %d of %d correctly (%s); the threshold is %s",
			low.Name, low.Right, low.Of, percent(low.Share), c.Threshold).WithHint("list the wrong answers and errors with --wrong")
	}
	if !report.Scored() {
		return errors.New("no case got an answer that could be scored; fix the listed errors, or check the agents with quorate agent list")
	}
	return nil
}

// evaluate runs the cases, with progress and the file of outcomes.
func (c *evalCmd) evaluate(ctx context.Context, con console, set *eval.Set, cfg eval.Config) (_ *eval.Report, err error) {
	outcomes := bufio.NewWriter(io.Discard)
	if c.Out != "" {
		in, _ := os.Stat(c.File)
		if out, e := os.Stat(c.Out); e == nil && in != nil && os.SameFile(in, out) {
			return nil, errors.New("--out would overwrite the cases")
		}
		f, e := os.Create(c.Out)
		if e != nil {
			return nil, e
		}
		outcomes.Reset(f)
		defer func() { err = errors.Join(err, outcomes.Flush(), f.Close()) }()
	}
	p := newEvalProgress(con.err, len(set.Cases)*max(c.Repeat, 1)*len(cfg.Subjects))
	if !c.Quiet {
		defer p.start()()
	}
	cfg.Log, cfg.OnOutcome = p, func(o eval.Outcome) {
		if p.count(o.Verdict); c.Out != "" {
			_ = json.NewEncoder(outcomes).Encode(o) // Flush returns the error
		}
	}
	limited, cancel := context.WithTimeout(ctx, c.Within)
	defer cancel()
	report, err := eval.Run(limited, set, cfg)
	if report != nil && ctx.Err() == nil && limited.Err() != nil && len(report.Errors) > 0 {
		say(p, "warning: --within %s has passed, so the results are partial\n", c.Within)
	}
	return report, err
}

// subjects returns the capabilities to evaluate. There is at least one, which may be the zero value.
func (c *evalCmd) subjects() (list []eval.Subject, err error) {
	switch {
	case len(c.Against) > 0 && (c.Capability != "" || c.EachAgent || len(c.Agent) > 0):
		return nil, errors.New("--against cannot be combined with --capability, --agent or --each-agent")
	case c.EachAgent && len(c.Agent) > 0:
		return nil, errors.New("use either --agent or --each-agent")
	case len(c.Against) == 0:
		action, target, err := capability(c.Capability)
		return []eval.Subject{{Action: action, Target: target}}, err
	}
	for _, v := range c.Against {
		name, can, named := strings.Cut(v, "=")
		if !named {
			can = v
		}
		action, target, err := api.SplitCapability(can)
		if name == "" || err != nil {
			return nil, fmt.Errorf("--against %s: want NAME=ACTION:TARGET", v)
		}
		if slices.ContainsFunc(list, func(s eval.Subject) bool { return s.Name == name }) {
			return nil, fmt.Errorf("--against names %s twice", name)
		}
		list = append(list, eval.Subject{Name: name, Action: action, Target: target})
	}
	return list, nil
}

// perAgent replaces the only subject with one for each agent that --agent or --each-agent selects.
func (c *evalCmd) perAgent(ctx context.Context, cl *client.Client, set *eval.Set, list []eval.Subject) ([]eval.Subject, error) {
	if !c.EachAgent && len(c.Agent) == 0 {
		return list, nil
	}
	s, agents, checked := list[0], slices.Clone(c.Agent), map[string]bool{}
	for i := range set.Cases {
		can := c.Capability
		if t := &set.Cases[i].Task; can == "" {
			can = t.Action + ":" + t.Target
		}
		if checked[can] {
			continue
		}
		able, err := eval.CapableAgents(ctx, cl, c.Fleet, can)
		if err != nil {
			return nil, err
		}
		if checked[can] = true; c.EachAgent && i == 0 {
			agents = able
		}
		for _, id := range c.Agent {
			if !slices.Contains(able, id) {
				return nil, api.Errorf(409, 6, "agent_not_at_work", api.RetryLater, "agent %s is not running, or does not offer %s", id, can).WithHint("quorate agent list --can %s", can)
			}
		}
		if agents = slices.DeleteFunc(agents, func(id string) bool { return !slices.Contains(able, id) }); len(agents) == 0 {
			return nil, api.Errorf(504, 5, "nobody_came", api.RetryLater, "no running agent offers %s and the capabilities of the cases before it", can).WithHint("quorate agent list --can %s", can)
		}
	}
	list = nil
	for i, id := range agents {
		if s.Name, s.Agent = id, id; slices.Index(agents, id) == i {
			list = append(list, s)
		}
	}
	return list, nil
}

// parseShare parses 0.9 or 90%. It returns nil for an empty string.
func parseShare(s string) (*float64, error) {
	if s == "" {
		return nil, nil
	}
	number, isPercent := strings.CutSuffix(strings.TrimSpace(s), "%")
	share, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if isPercent {
		share /= 100
	}
	if err != nil || !(share >= 0 && share <= 1) {
		return nil, fmt.Errorf("%s is not a share; want one from 0 to 1, such as 0.9, or a percentage such as 90%%", s)
	}
	return &share, nil
}

// belowThreshold returns the first candidate that misses the threshold, or nil.
func belowThreshold(r *eval.Report, threshold *float64) *eval.Score {
	const roundingError = 1e-12
	list := r.Candidates()
	for i := range list {
		if threshold != nil && list[i].Share < *threshold-roundingError {
			return &list[i]
		}
	}
	return nil
}
