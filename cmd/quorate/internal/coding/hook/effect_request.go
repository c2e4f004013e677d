package hook

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

const (
	// maxEffectCommand limits a command line that needs approval, because the approver must see all of it.
	maxEffectCommand = 64 << 10
	// effectLease is the longest lease that the cluster grants. No hook runs during a command to renew it.
	effectLease = 24 * time.Hour
	// secretDigestRounds makes each guess of a redacted secret cost about 100 ms. Readers see the digest.
	secretDigestRounds = 200_000
)

// commandEffect is one side effect of a command line. Each has its own task, because the rules may require
// different approvals for each.
type commandEffect struct {
	verb, target string
	source       effectSource
	provable     bool // exit status 0 of the line proves that the effect happened
	uncertain    bool // the line could not be analyzed

	decision  string // of the rules; empty if they were not evaluated
	approvers int
	rules     string // messages of the violated rules

	series  string // identifies the exact command; see identify
	number  int    // of the current request in the series
	secret  bool   // the stored command is redacted
	request api.ActionRequest
}

func (x *commandEffect) String() string { return x.verb + ":" + x.target }

func (x *commandEffect) allowed() bool { return x.decision == "allow" || x.decision == "raise_level" }

// describe returns one effect for each verb and directory in a command line.
func (g *effectGate) describe(ctx context.Context, found []shell.Effect) (list []*commandEffect) {
	for _, f := range found {
		dir := resolvedDir(cmp.Or(f.Dir, g.event.CommandDir))
		if i := slices.IndexFunc(list, func(x *commandEffect) bool { return x.verb == f.Verb && x.source.Directory == dir }); i >= 0 {
			list[i].provable = list[i].provable && f.Success
			list[i].source.add(ctx, &f)
			continue
		}
		x := &commandEffect{verb: f.Verb, target: filepath.Base(dir), provable: f.Success, uncertain: f.Unknown}
		// The line may create the directory, or leave the repository to deploy its files from elsewhere.
		for _, in := range []string{dir, g.event.CommandDir} {
			if t, err := worktree.Of(ctx, in); t.Root != "" {
				if x.target = filepath.Base(t.Root); err == nil {
					x.target = filepath.Base(t.Repository)
				}
				x.source.revision = revisionOf(ctx, in)
				break
			}
		}
		x.source.Directory, x.source.Files = dir, map[string]string{}
		x.source.add(ctx, &f)
		list = append(list, x)
	}
	return list
}

func resolvedDir(dir string) string {
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		return resolved
	}
	return filepath.Clean(dir)
}

// spec returns the effect's task. It has no retries, so that each run needs its own approval.
func (x *commandEffect) spec(command string) api.TaskSpec {
	input := struct {
		effectSource
		Host    string `json:"host"`
		Command string `json:"command"`
	}{x.source, logins.Hostname(), command}
	return api.TaskSpec{Action: x.verb, Target: x.target, Guarantee: "exactly_once", Input: jsonOf(input),
		Description: fmt.Sprintf("`%s` in %s on %s%s", display.Short(command, MaxExcerpt), x.source.revision, input.Host, x.source.details()),
		Verify:      jsonOf(api.Hook{Person: "*"}), LeaseSeconds: effectLease.Seconds(), RetryPolicy: &api.RetryPolicy{MaxRetries: new(int)}}
}

// identify builds the effect's request. All requests for the same verb, unredacted line, directory, source
// and host form a series, whichever session makes them. The idempotency key is the series and a number.
func (g *effectGate) identify(x *commandEffect) (err error) {
	if x.series != "" {
		return nil
	}
	line, shown := g.event.Command, text.Redact(g.event.Command)
	place := jsonOf([]any{x.verb, x.target, x.source, resolvedDir(g.event.CommandDir), logins.Hostname()})
	rounds := 1
	if x.secret = shown != line; x.secret {
		rounds = secretDigestRounds
	}
	sum, err := pbkdf2.Key(sha256.New, string(jsonOf(line)), place, rounds, 16)
	if err != nil {
		return err
	}
	x.request = api.ActionRequest{AgentID: g.agent, TaskSpec: x.spec(shown)}
	if shellOperators(shown) != shellOperators(line) {
		x.request.Description = "Warning: redacted text contains shell operators. " + x.request.Description
	}
	if x.request.Context, err = (api.Performance{Command: []string{"sh", "-c", shown}}).In(nil); err != nil {
		return err
	}
	x.series = hex.EncodeToString(sum)
	x.setNumber(max(g.store.series(x.series).Number, 1))
	return nil
}

// shellOperators counts the characters with which text can start another command.
func shellOperators(line string) (n int) {
	for _, operator := range ";&|`(\n" {
		n += strings.Count(line, string(operator))
	}
	return n
}

func (x *commandEffect) setNumber(n int) {
	x.number, x.request.IdempotencyKey, x.request.Approval = n, fmt.Sprintf("hook/%s/%d", x.series, n), nil
	if x.secret { // the node sees only the redacted command, which may violate no rule
		x.request.Approval = jsonOf(api.Approval{Approvers: max(x.approvers, 1)})
	}
}

// request finds or creates the effect's open request. It returns why the command cannot run yet, or "" if the
// request is approved.
func (g *effectGate) request(ctx context.Context, x *commandEffect) (obstacle string, err error) {
	if err := g.identify(x); err != nil {
		return "", err
	}
	earlier := ""
	for {
		t, err := g.findOrDeclare(ctx, x)
		if e, ok := errors.AsType[*api.Error](err); ok && e.Layer == 7 && e.Retry == api.RetryNo && e.Status != 401 {
			return fmt.Sprintf("Quorate refused the request for %s: %s", x, display.Short(e.Error(), 2*MaxExcerpt)), nil
		}
		if err != nil {
			return "", err
		}
		series := g.store.series(x.series)
		if series.Number < x.number {
			g.store.saveSeries(x.series, effectSeries{Number: x.number})
		}
		if t.State == "running" && t.InstanceID != "" && t.InstanceID == g.sharedInstance(x) {
			t.State = "ready"
		}
		switch t.State {
		case "ready":
			if len(t.ApprovedBy) >= x.approvers || !x.secret { // otherwise the rules now require more approvers
				x.request.Approval = t.Approval
				return "", nil
			}
		case "completed":
			earlier = fmt.Sprintf(" This command has already run successfully (task %s).", t.TaskID)
		case "cancelled":
			if cause.Rejected.Matches(t.CauseCode, t.LastError) && !series.Reopened {
				g.store.save(&effectAttempt{Agent: g.agent, Series: x.series, Rejected: x.number})
				return fmt.Sprintf("The request for %s (task %s) was %s\nDo not try another way to do it. Tell your user. It can be requested again after their next message, or with `quorate task retry %[2]s`.",
					x, t.TaskID, display.Short(t.LastError, 5*MaxExcerpt)), nil
			}
		case "failed", "timed_out", "rolled_back", "skipped":
		default:
			return g.obstacle(x, &t, earlier), nil
		}
		x.setNumber(x.number + 1)
	}
}

// obstacle explains why an open request does not let its command run.
func (g *effectGate) obstacle(x *commandEffect, t *api.Task, earlier string) string {
	switch t.State {
	case "awaiting_approval":
		hint := ""
		if !x.provable || g.event.Background {
			hint = " This line does not report the effect's exit status, so a person must also confirm the outcome afterwards."
		}
		return fmt.Sprintf("This fleet's rules require human approval for %s: %s.%s Task %s requests it; do not call declare_effect. Ask your user to run `quorate task approve %[4]s`, "+
			"then run exactly the same command line again, in the same directory and at the same commit and branch, without changing its scripts or SQL files.%s", x, x.rules, earlier, t.TaskID, hint)
	case "assigned", "running":
		return fmt.Sprintf("%s holds the approval of this command (task %s) and may have already started it, so it must not run again. "+
			"If that session was told that the command was not run, the approval is free again when its turn ends. "+
			"If the session is gone, ask your user to run `quorate task cancel %[2]s` and to resolve the outcome.", t.AgentID, t.TaskID)
	case "unknown":
		return fmt.Sprintf("The outcome of an earlier run of this command is unknown (task %s): %s. %s", t.TaskID, display.Short(t.LastError, MaxExcerpt), resolveAdvice(t.TaskID))
	}
	return fmt.Sprintf("Task %s for %s is %s. Try again shortly; `quorate task why %[1]s` shows the reason.", t.TaskID, x, display.Short(t.State, 40))
}

func resolveAdvice(task string) string {
	return "It cannot run again until a person has checked whether it took effect, and has run `quorate task resolve " + task + " --as completed|not-done --evidence TEXT`. Tell your user."
}

// findOrDeclare returns the task of the effect's current request. It looks before it declares, because
// declaring an approved request starts it, while the line's other effects may not be approved.
func (g *effectGate) findOrDeclare(ctx context.Context, x *commandEffect) (api.Task, error) {
	if t, err := g.taskByKey(ctx, x.request.IdempotencyKey); err != nil || t.TaskID != "" {
		return t, err
	}
	a := g.newAttempt(x)
	v, err := g.declare(ctx, a)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Task != "" && e.State != "" { // created meanwhile, or only its key is retained
		return api.Task{TaskID: e.Task, State: e.State}, nil
	}
	switch {
	case err != nil:
		return api.Task{}, err
	case v.TaskID == "":
		return api.Task{}, errInvalidResponse
	case v.Decision == api.DecisionGo: // the rules changed meanwhile
		a.TaskID, a.Epoch = v.TaskID, v.Epoch
		g.giveBack(ctx, a)
		v.State = "submitted"
	}
	return api.Task{TaskID: v.TaskID, State: v.State}, nil
}

// declare declares an attempt's request, and returns a refusal as an error. It sends a batch, because the
// client retries a single declaration while another instance holds the lease.
func (g *effectGate) declare(ctx context.Context, a *effectAttempt) (v api.ActionVerdict, err error) {
	if os.Getenv("QUORATE_CREW") == "1" { // a crew's owner submits its tasks, and must still be able to permit their commands
		ctx = api.WithCreator(ctx, "")
	}
	verdicts, err := g.cl.DeclareBatch(ctx, []api.ActionRequest{a.Request})
	switch {
	case err != nil:
		return v, err
	case len(verdicts) != 1:
		return v, errInvalidResponse
	case verdicts[0].Decision == api.DecisionRefused && verdicts[0].Error != nil:
		return v, verdicts[0].Error
	}
	return verdicts[0], nil
}

// taskByKey returns the task with an idempotency key, or the zero task if there is none.
func (g *effectGate) taskByKey(ctx context.Context, key string) (api.Task, error) {
	page, err := g.cl.Tasks(ctx, api.TaskFilter{FleetID: g.login.Fleet, IdempotencyKey: key})
	if err == nil && page.Tasks == nil { // a node sends an empty list
		err = errInvalidResponse
	}
	if err != nil || len(page.Tasks) == 0 {
		return api.Task{}, err
	}
	return page.Tasks[0], nil
}

func (g *effectGate) newAttempt(x *commandEffect) *effectAttempt {
	e := &g.event
	a := &effectAttempt{Agent: g.agent, Call: e.Call, Line: lineDigest(e.Command), Dir: e.CommandDir, Subagent: e.Subagent, Transcript: e.Transcript,
		Provable: x.provable, Request: x.request}
	a.Request.InstanceID = cmp.Or(g.sharedInstance(x), rand.Text()) // the cluster grants the lease to one instance only
	return a
}

// sharedInstance returns the instance ID that all hook processes for one tool call use, if the agent starts
// several. Otherwise the second process would deny the command that the first has started. It returns "" if
// there is only one registration, so that a repeated event never passes twice.
func (g *effectGate) sharedInstance(x *commandEffect) string {
	e := &g.event
	home, err := os.UserHomeDir()
	if err != nil || e.Call == "" {
		return ""
	}
	registered := 0
	for _, path := range coding.HookFiles(e.Agent, home, e.Dir) {
		if settings, err := os.ReadFile(path); err == nil && coding.RunsHook(settings) {
			registered++
		}
	}
	if registered < 2 {
		return ""
	}
	return lineDigest(g.agent + "\n" + e.Call + "\n" + x.request.IdempotencyKey)[:32]
}

// start takes the leases of all approved effects of the command, or of none.
func (g *effectGate) start(ctx context.Context, effects []*commandEffect) effectVerdict {
	var attempts []*effectAttempt
	for _, x := range effects {
		a := g.newAttempt(x)
		attempts = append(attempts, a)
		g.store.save(a) // first, because the agent runs the command if this process is killed
		v, err := g.declare(ctx, a)
		if err == nil && v.Decision == api.DecisionGo && v.TaskID != "" {
			a.TaskID, a.Epoch = v.TaskID, v.Epoch
			g.store.save(a)
			continue
		}
		if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "idempotency_key_reused" { // another request was approved under this key
			g.store.saveSeries(x.series, effectSeries{Number: x.number + 1})
		}
		g.giveBack(ctx, attempts...)
		cause := "it is now " + v.State
		if err != nil {
			cause = display.Short(err.Error(), 2*MaxExcerpt)
		}
		return effectVerdict{err: err, reason: fmt.Sprintf("The command was not run, because its approved request for %s could not be started: %s. Try again.", x, cause)}
	}
	return effectVerdict{approved: true}
}

// giveBack returns the leases of attempts whose command was denied, so that their approvals stay valid.
func (g *effectGate) giveBack(ctx context.Context, attempts ...*effectAttempt) {
	for _, a := range attempts {
		a.Report = &api.Settlement{Verdict: api.VerdictRelease, NotDone: true, Error: "the command was not started"}
		g.store.save(a)
	}
	_ = g.flush(ctx) // repeated before the next check
}
