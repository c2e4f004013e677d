package hook

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// effectRetry is how long the gate retries a request, and how long a node may delay one. Tests increase it.
var effectRetry = time.Second

// effectGate checks commands with side effects against the fleet's rules, and reports their outcomes. It
// does not use the session's state or lock, so no failure there lets a command through. The cluster alone
// decides whether a command may run: the gate's files only help to find requests and to report outcomes.
type effectGate struct {
	login *logins.Agent
	event coding.Event
	agent string // the session's agent ID
	store effectStore
	cl    *client.Client // nil until connect
}

// withEffects handles the effects of an event, and calls rest for everything else. The gate has its own
// timeout, so that the whole event takes at most twice as long.
func withEffects(ctx context.Context, login *logins.Agent, e coding.Event, timeout time.Duration, rest func() (string, error)) (string, error) {
	g := &effectGate{login: login, event: e, agent: sessionID(login, e), store: effectStoreOf(login)}
	defer g.close()
	ctx, cancel := context.WithTimeout(ctx, 2*timeout)
	defer cancel()
	early, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	checked := e.Command != "" && (e.Kind == coding.Command || e.Kind == coding.Edit)
	var refresh sync.WaitGroup
	defer refresh.Wait()
	if e.Kind == coding.Start || e.Kind == coding.Prompt || checked && g.store.rulesAreStale() {
		refresh.Go(func() { RefreshRules(early, login) })
	}
	if !checked {
		note, reportErr := g.observe(early) // first, because the session's end reports its tasks as unknown
		response, err := rest()
		if note != "" {
			response = e.AddContext(note + coding.ContextOf(response))
		}
		return response, errors.Join(reportErr, err)
	}
	response, err := rest()
	if coding.Denies(response) {
		return response, err
	}
	refresh.Wait()
	ctx, cancel = context.WithTimeout(ctx, timeout)
	defer cancel()
	v := g.check(ctx)
	if v.approved {
		return response, nil // an error would suggest repeating the event, but the approval is used
	}
	return v.response(&e, response), errors.Join(err, v.err)
}

// effectVerdict is the gate's decision about a command. The zero value does not interfere.
type effectVerdict struct {
	approved bool   // the command runs under an approval
	reason   string // why the command must not simply run
	ask      bool   // the cluster did not decide, so the user may
	err      error
}

// response returns the verdict in the agent's format. It keeps any context in the other response.
func (v effectVerdict) response(e *coding.Event, other string) string {
	switch {
	case v.reason == "":
		return other
	case !v.ask:
		return e.Deny(v.reason + coding.ContextOf(other))
	}
	if response := e.Ask(v.reason + " Allow it only if you want it to run without an approval in Quorate." + coding.ContextOf(other)); response != "" {
		return response
	}
	return e.Deny(v.reason + " It was not run. Ask your user to fix this, or to run the command themselves." + coding.ContextOf(other))
}

func (g *effectGate) connect() error {
	if g.cl != nil {
		return nil
	}
	cl, err := clusterClient(g.login, g.login.Login, effectRetry)
	if err == nil {
		g.cl = cl
	}
	return err
}

func (g *effectGate) close() {
	if g.cl != nil {
		g.cl.Close()
	}
}

// check decides whether the event's command may run.
func (g *effectGate) check(ctx context.Context) effectVerdict {
	rules := loadRules(g.login)
	found := shell.Parse(g.event.Command, g.event.CommandDir).Effects(rules.Patterns...)
	if g.event.Agent == coding.Antigravity { // it sends no other events
		g.abandon(func(*effectAttempt) bool { return true }, "the agent does not report the results of commands")
		_ = g.flush(ctx) // repeated at the next command
	}
	if len(found) == 0 {
		return effectVerdict{}
	}
	effects := g.describe(ctx, found)
	ruled, err := g.evaluate(ctx, effects)
	if err != nil {
		rules = loadRules(g.login)
		return g.undecided(slices.DeleteFunc(effects, func(x *commandEffect) bool { return x.decision == "" && !rules.covers(x.verb) || x.allowed() }), err)
	}
	if len(ruled) == 0 {
		return effectVerdict{}
	}
	if v := g.refusal(ruled); v.reason != "" {
		return v
	}
	if err := g.flush(ctx); err != nil { // an unreported outcome could make a used approval look unused
		return g.undecided(ruled, err)
	}
	var obstacles []string
	for _, x := range ruled {
		obstacle, err := g.request(ctx, x)
		if err != nil && len(obstacles) == 0 {
			return g.undecided(ruled, err)
		}
		if obstacle != "" {
			obstacles = append(obstacles, obstacle)
		}
	}
	if len(obstacles) > 0 {
		return effectVerdict{reason: strings.Join(obstacles, "\n")}
	}
	return g.start(ctx, ruled)
}

// evaluate asks the cluster about each effect, and returns those that a rule restricts. The request is a
// dry run that stores nothing. It has the unredacted command, because redaction could hide an argument from
// the rules.
func (g *effectGate) evaluate(ctx context.Context, effects []*commandEffect) (ruled []*commandEffect, err error) {
	if err := g.connect(); err != nil {
		return nil, err
	}
	for i, x := range effects {
		spec := x.spec(g.event.Command)
		spec.IdempotencyKey = g.agent
		d, err := validateEffect(ctx, g.cl, api.ComplianceRequest{AgentID: g.agent, Task: spec})
		if err != nil {
			return nil, err
		}
		if known := loadRules(g.login); i == 0 && (!known.Known || !slices.Equal(known.Packs, d.Packs)) {
			g.store.saveRules(ctx, g.cl, d.Packs)
		}
		x.decision, x.approvers, x.rules = d.Decision, d.Approvers, explainDecision(&d)
		if !x.allowed() {
			ruled = append(ruled, x)
		}
	}
	return ruled, nil
}

// explainDecision returns the messages of the rules or other controls that caused a decision.
func explainDecision(d *api.ComplianceDecision) string {
	var messages []string
	for _, v := range d.Violations {
		messages = append(messages, display.Short(v.Message, MaxExcerpt))
	}
	for _, c := range d.Controls {
		if len(d.Violations) == 0 && c.Verdict == api.ControlRefuse {
			messages = append(messages, display.Short(c.Detail, MaxExcerpt))
		}
	}
	return strings.Join(messages, "; ")
}

// refusal returns a verdict if the command cannot be submitted for approval.
func (g *effectGate) refusal(ruled []*commandEffect) effectVerdict {
	for _, x := range ruled {
		if x.decision == "refuse" && !x.uncertain {
			return effectVerdict{reason: fmt.Sprintf("This fleet's rules forbid %s: %s", x, x.rules)}
		}
	}
	switch {
	case slices.ContainsFunc(ruled, func(x *commandEffect) bool { return x.uncertain }):
		return effectVerdict{ask: true, reason: "Quorate cannot analyze this command line, so it cannot check it against this fleet's rules. Use a simpler line with valid shell syntax."}
	case len(g.event.Command) > maxEffectCommand:
		return effectVerdict{reason: fmt.Sprintf("%s needs approval, but the command line exceeds %d KiB, which is too long to review. Run it as a separate, shorter command.", ruled[0], maxEffectCommand>>10)}
	}
	return effectVerdict{}
}

// undecided returns the verdict for effects about which the cluster gave no usable answer.
func (g *effectGate) undecided(effects []*commandEffect, cause error) effectVerdict {
	if len(effects) == 0 {
		return effectVerdict{err: cause}
	}
	var names []string
	for _, x := range effects {
		if x.decision == "refuse" && !x.uncertain {
			return g.refusal(effects)
		}
		names = append(names, x.String())
	}
	what := strings.Join(names, ", ")
	if effects[0].uncertain {
		what = "a command line that it cannot analyze"
	}
	v := effectVerdict{ask: true, err: cause, reason: fmt.Sprintf("Quorate cannot check %s, which may need approval or may already have run: no node gave a usable answer (%s). `quorate doctor` shows the cause.",
		what, redactedExcerpt(cause.Error(), MaxExcerpt))}
	if g.event.Ask(v.reason) == "" || len(g.event.Command) > maxEffectCommand {
		return v
	}
	for _, x := range effects { // if the user allows the command, it also uses up an open request
		if !x.uncertain && g.identify(x) == nil && g.store.series(x.series).Number > 0 {
			a := g.newAttempt(x)
			a.Asked = true
			g.store.save(a)
		}
	}
	return v
}
