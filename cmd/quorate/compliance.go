package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/connect"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/taskfile"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

type complianceCmd struct {
	List     packListCmd    `cmd:"" help:"List rule packs and the fleets bound to them."`
	Show     packShowCmd    `cmd:"" help:"Print a rule pack."`
	Put      packPutCmd     `cmd:"" help:"Upload a rule pack. Versions are immutable."`
	Remove   packRemoveCmd  `cmd:"" help:"Delete a rule pack that no fleet is bound to."`
	Bind     packBindCmd    `cmd:"" help:"Set the rule packs that apply to a fleet."`
	Validate validateCmd    `cmd:"" help:"Check a task against the rules without submitting it. Exits with 1 if they reject it."`
	Example  packExampleCmd `cmd:"" help:"Print an example rule pack."`
	Replay   replayCmd      `cmd:"" help:"Replay the audit log against another rule pack, gate or agent ranking."`
	Report   reportCmd      `cmd:"" help:"Generate a signed report of rule decisions, approvals, rule changes and gaps."`
}

func (*complianceCmd) Help() string {
	return `Rules, gates and certificate requirements share one matcher. It ignores case, surrounding space and blueprint qualifiers, so deploy:* also restricts Deploy@small:web.

If a node cannot parse one of a fleet's packs, it rejects the fleet's new tasks and leases none of its queued ones.

A change to a binding, gate, requirement or fleet record has reached every reachable node when its request returns. A node that missed it, such as a paused one, catches up before it allows an action.`
}

type packListCmd struct {
	clusterView `embed:""`
}

func (*packListCmd) Help() string {
	return `A fleet's token sees the packs that apply to its fleet and those that no fleet uses.`
}

func (c *packListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	p, err := cl.Packs(ctx)
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	return printList(con.out, "PACK RULES REGULATION FLEETS BY ENTERED SHA256", p.Packs, func(x api.RulePack) []string {
		for _, fleet := range x.PinnedIn {
			x.Fleets = append(x.Fleets, fleet+"(pinned)")
		}
		return []string{x.Name, strconv.Itoa(x.RuleCount), dash(x.Regulation), dash(strings.Join(x.Fleets, ",")), dash(x.EnteredBy),
			utcTime(x.EnteredAt), short(x.SHA256, 16)}
	})
}

type packShowCmd struct {
	apiFlags `embed:""`
	Name     string `arg:"" help:"Rule pack as ID@version."`
	JSON     bool   `name:"json" help:"Print JSON, including the parsed rules."`
}

func (c *packShowCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	p, err := cl.Pack(ctx, c.Name)
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	if isTerminal(con.out) {
		p.Text = display.EscapeLines(p.Text)
	}
	_, err = io.WriteString(con.out, p.Text)
	return err
}

type packPutCmd struct {
	apiFlags `embed:""`
	File     string `arg:"" help:"YAML file, or - for standard input."`
	By       string `help:"Name to record in the audit log."`
}

func (*packPutCmd) Help() string {
	return `A Works With Agents fleet manifest is evaluated in this order: regions, data classes, then human approval.

  - A task's regions are region and destination_region, and each must be allowed. The default is the first entry of allowed_regions. A forbidden region includes its parts: us forbids us-east-1.
  - With a data_classification_boundary, a task's class must be one that the manifest names, or public, internal, confidential or restricted. Add data_classes to reject tasks without a class too.
  - requires_on_prem requires "is_on_prem: true".
  - threshold_usd and max_cost_usd are compared with the highest of cost_usd, amount_usd and estimated_cost_usd. A task with a missing, negative or non-numeric cost needs approval.
  - These fields are read from the task's input, its context and context.parameters.
  - The human_in_the_loop triggers apply unless enabled is false.
  - With "enabled: true", auto_approve also covers the approval that exactly_once tasks need. Its action and target may end in *.
  - A mandatory regulation is enforced only by a pack that is bound beside the manifest. "bind", "quorate doctor" and reports name each one that has no pack.
  - audit_level, timeout_seconds and legal_required are not enforced. For legal_required, the approval message asks for an approver from the legal department.

A Works With Agents rule pack is translated as follows:

  - The pack "NHS DTAC", version 2.1, becomes nhs-dtac@2.1.
  - "events: [deploy]": All tasks whose action is "deploy".
  - action.verb: The task's action.
  - action.parameters.X: X in the task's input. For the rollback of an action document, it defaults to the action's.
  - Any other field, with or without the prefix "action.": The task's field of that name, or else that key in its context or input. If it is in several places, each value must pass.
  - guarantee_level equals atp-3: The guarantee level is raised to exactly_once.
  - compliance.sign_off_required equals true: One approval is required.
  - compliance.audit_trail_id exists: Always true, because every task has an audit trail.
  - The severity "high" is critical. "medium", "low" and "info" are warnings.
  - data_classes (an extension, also in manifests): The valid data classes.
  - An unknown operator: The pack is rejected, and the error names the operator.`
}

func (c *packPutCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	text, err := readText(con.in, c.File)
	if err != nil {
		return usageError{err}
	}
	p, err := cl.PutPack(ctx, string(text), c.By)
	if err != nil {
		return err
	}
	return say(con.out, "%s, %d rules, sha256 %s\n", p.Name, p.RuleCount, p.SHA256)
}

type packRemoveCmd struct {
	apiFlags `embed:""`
	Name     string `arg:"" help:"Rule pack as ID@version."`
}

func (c *packRemoveCmd) Run(ctx context.Context, cl *client.Client) error {
	return cl.RemovePack(ctx, c.Name)
}

type packBindCmd struct {
	apiFlags `embed:""`
	Fleet    string   `arg:"" help:"Fleet ID, or * for all fleets."`
	Packs    []string `arg:"" optional:"" help:"Rule packs as ID@version, in evaluation order. Omit them to unbind the fleet."`
	By       string   `help:"Name to record in the audit log."`
}

func (*packBindCmd) Help() string {
	return `A fleet's tasks meet these packs, in this order:

 1. Bound to all fleets, with "quorate compliance bind '*' PACK". These do not apply to certification tests.
 2. Pinned in the fleet's record. A pinned pack cannot be deleted.
 3. Bound to the fleet by a cluster administrator.
 4. Bound by the fleet's own administrator, who can remove only these.

The last kind only adds restrictions: such a pack does not auto-approve tasks or add data classes to the others. If a cluster administrator repeats it in "bind", it becomes the cluster's and has its full effect.

"bind" replaces the fleet's whole binding, so a fleet's administrator must repeat the packs that a cluster administrator bound. It warns if the fleet has no record, tasks or agents, which suggests a typo, and if no pack covers a mandatory regulation of the fleet's manifest.`
}

func (c *packBindCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	b, err := cl.BindFleet(ctx, c.Fleet, c.Packs, c.By)
	if err != nil {
		return err
	}
	connect.RefreshRules(ctx)
	if b.Warning != "" {
		say(con.err, "warning: %s\n", b.Warning)
	}
	err = say(con.out, "fleet %s: %s\n", b.FleetID, dash(strings.Join(b.Packs, ", ")))
	if err == nil && len(b.Inherited) > 0 {
		err = say(con.out, "pinned or bound to all fleets: %s\n", strings.Join(b.Inherited, ", "))
	}
	return err
}

type validateCmd struct {
	apiFlags `embed:""`
	Task     string   `arg:"" help:"JSON file with the task, or - for standard input."`
	Agent    string   `help:"Agent that would run the task."`
	Pack     []string `help:"Check against these packs (ID@version) instead of the fleet's."`
	Try      string   `help:"Also check against this YAML rule pack, without uploading it." placeholder:"FILE"`
	JSON     bool     `name:"json" help:"Print JSON."`
}

func (*validateCmd) Help() string {
	return `The output lists each control's verdict. A control that does not apply is not_applicable, and one that depends on the agent or the result is pending. The API returns the list as "controls".

A verify, rollback or check task is evaluated with its own action and target. It inherits the original task's requester, description, context and data class, and its input unless the hook has one.

  - A hook is always at_least_once. If a rule requires exactly_once, the hook needs an approval instead, unless it is auto-approved.
  - The requester of the original task cannot approve its hook.
  - If a rule cancels a rollback task, the rollback has failed.`
}

func (c *validateCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	req := api.ComplianceRequest{AgentID: c.Agent, Packs: c.Pack}
	b, err := readText(con.in, c.Task)
	if err == nil {
		if b, err = textfile.JSON(b); err != nil {
			err = fmt.Errorf("%s %w", c.Task, err)
		} else if e := text.Take(b, &req.Task); e != nil {
			err = fmt.Errorf("%s: %w", c.Task, taskfile.PlainError(e))
		}
	}
	if err == nil && c.Try != "" {
		if b, err = readText(con.in, c.Try); err == nil && len(b) == 0 {
			err = fmt.Errorf("%s is empty", c.Try)
		}
		req.Text = string(b)
	}
	if err != nil {
		return usageError{err}
	}
	d, err := cl.Validate(ctx, req)
	if err != nil {
		return err
	}
	if c.JSON {
		err = printJSON(con.out, d)
	} else {
		printDecision(con.out, d)
		err = printControls(con.out, d.Controls)
	}
	if err == nil && d.Decision == "refuse" {
		return api.Errorf(403, 7, "rule_violated", api.RetryNo, "the rules reject the task").WithHint("see the verdicts above")
	}
	return err
}

func printDecision(w io.Writer, d api.ComplianceDecision) {
	say(w, "%s: %d rules of %s\n", strings.ReplaceAll(d.Decision, "_", " "), d.Triggered, dash(strings.Join(d.Packs, ", ")))
	if d.Approvers > 0 {
		say(w, "  approvers needed  %d\n", d.Approvers)
	}
	if d.Guarantee != "" {
		say(w, "  level needed      %s\n", d.Guarantee)
	}
	if len(d.Violations) > 0 {
		printList(w, "RULE EFFECT REFERENCE MESSAGE WHY", d.Violations, func(v api.RuleViolation) []string {
			return []string{v.Rule, v.Effect, dash(v.Reference), v.Message, v.Why}
		})
	}
}

type packExampleCmd struct {
	Name string `arg:"" optional:"" help:"Example to print: gdpr-basics (default), ai-act-records, soc2-basics or dtac-basics. Append @1.0.0 for that earlier version."`
}

func (*packExampleCmd) Help() string {
	return `The current version of each example is 1.1.0, which declares its data classes. Binding an earlier version adds it to the cluster, with a warning, if only the unedited current one was uploaded.`
}

func (c packExampleCmd) Run(con console) error {
	text, ok := node.ExamplePackNamed(cmp.Or(c.Name, "gdpr-basics"))
	if !ok {
		return usageError{fmt.Errorf("unknown example %q; use one of %s", c.Name, strings.Join(slices.Sorted(maps.Keys(node.ExamplePacks())), ", "))}
	}
	_, err := con.out.Write(text)
	return err
}

type replayCmd struct {
	apiFlags `embed:""`
	File     string `arg:"" optional:"" help:"Rule pack to replay: a YAML file, or - for standard input."`
	Weights  string `placeholder:"FILE" help:"Replay agent ranking weights instead: a YAML file with the keys rank-success, rank-load and rank-trust."`
	Gate     string `placeholder:"FILE" help:"Replay a quality gate instead: a JSON file in the format of quorate submit --gate. Its fleet_id and capability select the tasks."`
	Period   string `placeholder:"YYYY[-MM[-DD]]" help:"Year, month or day to replay. Default: the last seven days."`
	Fleet    string `help:"Filter by fleet."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (*replayCmd) Help() string {
	return `A gate's replay covers up to 20,000 randomly sampled results that were accepted or that a gate rejected. It cannot evaluate deleted tasks, attempts that were retried, or a "check", which needs another agent.

With --weights, a missing key means 0. The output shows which agent would have received each task. Only sampled leases are replayed: by default one in 100 (--sample-leases; 0 disables it), and at most ten per second and node.

A sample is at most 1 KiB. It contains the weights and each waiting agent's name, success rate, load and trust. It omits the task's input and any agent that could not win under any weights. "quorate ledger log --verb compliance" shows samples under the rule pack Ranking@1. Reports exclude them.`
}

// replay re-evaluates the decisions in the audit log under different rules.
type replay struct {
	noun, header string // noun used in the summary line; header row of the table
	read         func(context.Context, *client.Client, api.AuditFilter) error
	differences  func() []node.ComplianceDifference
}

// Run prints the decisions that would differ under the alternative rules.
func (c *replayCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	r, err := c.rules(con.in)
	if err != nil {
		return usageError{err}
	}
	f := api.AuditFilter{FleetID: c.Fleet, From: time.Now().UTC().AddDate(0, 0, -7), Shard: -1}
	if c.Period != "" {
		if f.From, f.To, err = node.CompliancePeriod(c.Period, time.Now()); err != nil {
			return usageError{err}
		}
	}
	if err := r.read(ctx, cl, f); err != nil || c.JSON {
		return asJSON(con, map[string]any{"differences": r.differences()}, err)
	}
	r.print(con.out)
	return nil
}

// maxDifferences limits the table's rows, since there can be many pairs of agents.
const maxDifferences = 100

func (r *replay) print(w io.Writer) {
	var rows [][]string
	same, more := 0, 0
	for _, d := range r.differences() {
		switch {
		case d.Same:
			same += d.Count
		case len(rows) == maxDifferences:
			more++
		default:
			rows = append(rows, []string{strconv.Itoa(d.Count), dash(d.Then), d.Now, dash(d.Rule), dash(d.Unknown), d.Action, d.Task})
		}
	}
	if len(rows) > 0 {
		table(w, r.header, rows)
	}
	if more > 0 {
		say(w, "%d less frequent differences omitted; use --json to see all\n", more)
	}
	say(w, "%d %s would be decided the same way\n", same, r.noun)
}

// rules loads the rule pack, weights or gate to replay.
func (c *replayCmd) rules(in io.Reader) (*replay, error) {
	given := withoutEmpty([]string{c.File, c.Weights, c.Gate})
	if len(given) != 1 {
		return nil, errors.New("specify exactly one of a rule pack, --weights FILE or --gate FILE")
	}
	name := given[0]
	text, err := readText(in, name)
	if err != nil {
		return nil, err
	}
	var r *replay
	switch {
	case c.Weights != "":
		r, err = replayWeights(text)
	case c.Gate != "":
		r, err = replayGate(text)
	default:
		r, err = replayPack(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return r, nil
}

// records returns a function that reads the audit records with the given verb and calls add for each one.
func records(add func(*api.Record), verb string) func(context.Context, *client.Client, api.AuditFilter) error {
	return func(ctx context.Context, cl *client.Client, f api.AuditFilter) error {
		f.Verb = verb
		return cl.Export(ctx, f, func(x api.Record) error { add(&x); return nil })
	}
}

func replayPack(text []byte) (*replay, error) {
	r, err := node.NewComplianceReplay(text)
	if err != nil {
		return nil, err
	}
	read := func(ctx context.Context, cl *client.Client, f api.AuditFilter) error {
		packs, err := packTexts(ctx, cl)
		if r.Compare(packs); err == nil {
			err = records(r.Add, "")(ctx, cl, f)
		}
		if err != nil {
			return err
		}
		return r.ReadTasks(ctx, keptTask(cl))
	}
	return &replay{noun: "actions", header: "ACTIONS THEN WOULD-BE RULE NOT-RECORDED FIRST TASK", read: read, differences: r.Differences}, nil
}

// keptTask returns a function that reads a task, or returns nil if the cluster no longer has it.
func keptTask(cl *client.Client) func(context.Context, string) (*api.Task, error) {
	return func(ctx context.Context, id string) (*api.Task, error) {
		t, err := cl.Task(ctx, id, 0)
		if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "task_not_found" {
			return nil, nil
		}
		return &t, err
	}
}

// packTexts returns the packs that the caller may see, with their texts.
func packTexts(ctx context.Context, cl *client.Client) ([]api.RulePack, error) {
	page, err := cl.Packs(ctx)
	for i := 0; err == nil && i < len(page.Packs); i++ {
		page.Packs[i], err = cl.Pack(ctx, page.Packs[i].Name)
	}
	return page.Packs, err
}

// weightKeys are the configuration keys of the ranking weights.
var weightKeys = []string{"rank-success", "rank-load", "rank-trust"}

func replayWeights(text []byte) (*replay, error) {
	values, err := configValues(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(weightKeys, key) {
			return nil, fmt.Errorf("unknown weight %q: want %s", key, strings.Join(weightKeys, ", "))
		}
	}
	if len(values) == 0 {
		return nil, fmt.Errorf("no weights found: want %s", strings.Join(weightKeys, ", "))
	}
	var w [3]float64
	for i, key := range weightKeys {
		if v, ok := values[key]; ok {
			if w[i], err = strconv.ParseFloat(fmt.Sprint(v), 64); err != nil {
				return nil, fmt.Errorf("%s: %q is not a number", key, fmt.Sprint(v))
			}
		}
	}
	r, err := node.NewRankingReplay(w[0], w[1], w[2])
	if err != nil {
		return nil, err
	}
	return &replay{noun: "sampled leases", header: "LEASES THEN WOULD-BE DECIDED-BY NOT-RECORDED FIRST TASK", read: records(r.Add, "compliance"), differences: r.Differences}, nil
}

func replayGate(text []byte) (*replay, error) {
	g, err := node.NewGateReplay(text)
	if err != nil {
		return nil, err
	}
	r := &replay{noun: "results", header: "RESULTS THEN WOULD-BE GATE NOT-KEPT FIRST TASK", differences: g.Differences}
	r.read = func(ctx context.Context, cl *client.Client, f api.AuditFilter) error {
		if err := records(g.Add, "")(ctx, cl, f); err != nil {
			return err
		}
		if n, of := g.Drawn(); n < of {
			r.noun = fmt.Sprintf("of %d results, sampled at random from %d,", n, of)
		}
		return g.Judge(ctx, keptTask(cl))
	}
	return r, nil
}
