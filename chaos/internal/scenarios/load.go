package scenarios

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// ruleStable is the rule that outlasts the scripts. Every other rule has the name of its script.
const ruleStable = "stable"

// A seed omits one in rotation scripts, and the next seed omits others. The number is prime to those by which the
// simulations choose their variants, so every script meets every variant.
const rotation = 5

// script is one use of a feature, with its expected outcome.
type script struct {
	name  string
	run   func(*scenario)
	needs requirement
}

// requirement is what a script needs beyond a cluster.
type requirement int

const (
	nothing     requirement = iota
	rightClocks             // it compares the cluster's times with its own
	tokens
	link
	oldFormat // it starts before the cluster has the newest ledger format
	restore   // it checks nothing without one; see scenario.sequel
)

var scripts = []script{
	{"signals", (*scenario).signals, nothing},
	{"question", (*scenario).question, nothing},
	{"race", (*scenario).race, nothing},
	{"continuation", (*scenario).continuation, nothing},
	{"revision", (*scenario).revision, nothing},
	{"callback", (*scenario).callback, nothing},
	{"callback-retry", (*scenario).callbackRetry, nothing},
	{"callback-effect", (*scenario).callbackEffect, nothing},
	{"progress-ticket", (*scenario).progressTicket, rightClocks},
	{"file", (*scenario).file, nothing},
	{"lock", (*scenario).lock, nothing},
	{"children", (*scenario).children, nothing},
	{"shared-child", (*scenario).sharedChild, nothing},
	{"abandoned-children", (*scenario).abandonedChildren, nothing},
	{"rewind", (*scenario).rewind, nothing},
	{"effect-retry", (*scenario).effectRetry, nothing},
	{"effect-moved", (*scenario).effectMoved, nothing},
	{"resolution", (*scenario).resolution, nothing},
	{"loan", (*scenario).loan, nothing},
	{"backoff", (*scenario).backoff, nothing},
	{"gate", (*scenario).gate, nothing},
	{"keyed", (*scenario).keyed, nothing},
	{"keyed-race", (*scenario).keyedRace, nothing},
	{"undo", (*scenario).undo, nothing},
	{"undo-key", (*scenario).undoKey, nothing},
	{"session", (*scenario).session, nothing},
	{"dependencies", (*scenario).dependencies, nothing},
	{"dead-letters", (*scenario).deadLetters, nothing},
	{"retry-once", (*scenario).retryOnce, nothing},
	{"retry-race", (*scenario).retryRace, nothing},
	{"output-patch", (*scenario).outputPatch, nothing},
	{"approval", (*scenario).approval, nothing},
	{"erasure", (*scenario).erasure, nothing},
	{"retention", (*scenario).retention, nothing},
	{"retention-relatives", (*scenario).retentionRelatives, nothing},
	{"retention-quota", (*scenario).retentionQuota, nothing},
	{"customer-tree", (*scenario).customerTree, nothing},
	{"customer-keys", (*scenario).customerKeys, nothing},
	{"customer-keyed", (*scenario).customerKeyed, nothing},
	{"customer-session", (*scenario).customerSession, nothing},
	{"customer-override", (*scenario).customerOverride, nothing},
	{"deadline", (*scenario).deadline, rightClocks},
	{"pause", (*scenario).pause, nothing},
	{"limit", (*scenario).limit, nothing},
	{"limit-rounds", (*scenario).limitRounds, nothing},
	{"reservations", (*scenario).reservations, nothing},
	{"mail", (*scenario).mail, nothing},
	{"election", (*scenario).election, nothing},
	{"settings", (*scenario).settings, nothing},
	{"pool", (*scenario).pool, nothing},
	{"held-format", (*scenario).heldFormat, oldFormat},
	{"isolation", (*scenario).isolation, tokens},
	{"direct-call", (*scenario).directCall, tokens},
	{"mcp-session", (*scenario).mcpSession, tokens},
	{"wait-check", (*scenario).waitCheck, tokens},
	{"tool-wait", (*scenario).toolWait, tokens},
	{"prices", (*scenario).prices, tokens},
	{"schedule-times", (*scenario).scheduleTimes, rightClocks},
	{"schedule-missed", (*scenario).scheduleMissed, rightClocks},
	{"schedule-overlap", (*scenario).scheduleOverlap, rightClocks},
	{"schedule-catch-up", (*scenario).scheduleCatchUp, rightClocks},
	{"schedule-backfill", (*scenario).scheduleBackfill, nothing},
	{"schedule-restored", (*scenario).scheduleRestored, restore},
	{"verification-end", (*scenario).verificationEnd, restore},
	{"retry-after-restored", (*scenario).retryAfterRestored, restore},
	{"purge-fence", (*scenario).purgeFence, nothing},
	{"broken-origin", (*scenario).brokenOrigin, tokens},
	{"link-payload", (*scenario).linkPayload, link},
	{"link-retry", (*scenario).linkRetry, link},
	{"link-cancel", (*scenario).linkCancel, link},
	{"link-retention", (*scenario).linkRetention, link},
	{"link-reused-key", (*scenario).linkReusedKey, link},
	{"link-pause", (*scenario).linkPause, link},
	{"link-effect", (*scenario).linkEffect, link},
	{"link-tokens", (*scenario).linkTokens, link},
	{"link-scope", (*scenario).linkScope, link},
	{"link-oversized", (*scenario).linkOversized, link},
	{"link-refused-result", (*scenario).linkRefusedResult, link},
}

// Config configures a [Load].
type Config struct {
	Seed uint64
	// Client returns a new client with the given token or actor. By default it is a cluster administrator's.
	Client func(client.Config) *client.Client
	Secure bool // the cluster requires tokens, and stores credentials
	// Serve starts a server that the cluster's proxy may call, and returns its URL. Only a secure cluster needs it.
	Serve func(http.Handler) string
	// HeldFormat returns the older ledger format that the cluster certainly still holds, or 0. It is called concurrently.
	HeldFormat func() uint8
	// Site makes the cluster a hub. The load then runs only the scripts that need a link, tokens, right clocks or an old format.
	Site *Site
	// OnlyRestores selects the scripts that need a restore.
	OnlyRestores bool
	// Spread is the period in which the scripts start.
	Spread time.Duration
	// Report records the violation of a rule. It is called concurrently.
	Report func(rule, format string, args ...any)
}

// Load runs each of its seed's scripts to its end once. Only one goroutine may call its methods at a time.
type Load struct {
	cfg     Config
	admin   *client.Client
	origin  *origin // nil unless the cluster is secure
	checks  *tally.Tally
	rng     *rand.Rand
	started int         // scenarios, including those that were abandoned
	current []*scenario // the latest of each script
	running sync.WaitGroup

	clocksWrong atomic.Bool // a node has had a wrong clock
}

// Start starts the scripts. Call Close to stop them.
func Start(ctx context.Context, cfg Config) *Load {
	supported := slices.DeleteFunc(slices.Clone(scripts), func(s script) bool { return !cfg.supports(s.needs) })
	rules := []string{ruleStable}
	for _, s := range supported {
		rules = append(rules, s.name)
	}
	l := &Load{cfg: cfg, admin: cfg.Client(client.Config{}), checks: tally.New("scenarios", rules...), rng: rand.New(rand.NewPCG(cfg.Seed, 0))}
	if cfg.Secure {
		l.origin = &origin{served: map[string][]string{}}
		l.origin.url = cfg.Serve(l.origin)
	}
	for i, s := range supported {
		if uint64(i)%rotation != cfg.Seed%rotation {
			l.start(ctx, s)
		}
	}
	return l
}

func (c *Config) supports(r requirement) bool {
	if c.OnlyRestores {
		return r == restore
	}
	switch r {
	case nothing, restore:
		return c.Site == nil
	case tokens:
		return c.Secure
	case link:
		return c.Site != nil
	}
	return true
}

func (l *Load) start(ctx context.Context, script script) {
	l.started++
	s := &scenario{script: script, load: l, admin: l.admin, fleet: fmt.Sprintf("%s.%d", script.name, l.started),
		rng: rand.New(rand.NewPCG(l.rng.Uint64(), 0)), values: map[string][]string{}, paid: map[string][]string{}}
	l.current = append(l.current, s)
	delay := time.Duration(l.rng.Int64N(int64(l.cfg.Spread)))
	if script.needs == rightClocks || script.needs == oldFormat || strings.HasPrefix(script.name, "retention") { // they need an early start
		delay /= 8
	}
	if script.needs == restore { // it must precede the backup
		delay = 0
	}
	l.run(ctx, s, func() {
		s.sleep(delay)
		if script.needs != oldFormat {
			s.awaitNewestFormat() // earlier formats keep their older rules
		}
		script.run(s)
		s.endedAt = time.Now()
	})
}

// run starts a script or its sequel. The scenario's workers end with it.
func (l *Load) run(ctx context.Context, s *scenario, part func()) {
	s.ctx, s.stop = context.WithCancel(ctx)
	l.running.Go(func() {
		defer s.workers.Wait()
		defer s.stop()
		defer s.recoverAbort()
		part()
	})
}

func (s *scenario) awaitNewestFormat() {
	for s.format() < int(ledger.FormatNow) {
		s.sleep(5 * time.Second)
	}
}

func (s *scenario) format() int {
	if status := must(s.admin.Cluster(s.ctx)); status.Format != nil {
		return status.Format.Current
	}
	return 0
}

// SettingWrongClock abandons the scripts that need right clocks. Call it before a node's clock is changed.
func (l *Load) SettingWrongClock() {
	l.clocksWrong.Store(true)
	l.current = slices.DeleteFunc(l.current, func(s *scenario) bool {
		if s.script.needs == rightClocks {
			s.stop()
		}
		return s.script.needs == rightClocks
	})
}

// Restoring stops the scripts before a restore. Call the function that it returns once the new cluster runs, which must
// have everything that was acknowledged before completeUntil. It starts the scripts that had not ended by then again.
func (l *Load) Restoring(completeUntil time.Time) (resume func(context.Context)) {
	latest := &loss{at: time.Now(), afterWrongClock: l.clocksWrong.Load()}
	l.interrupt()
	return func(ctx context.Context) {
		before := l.current
		l.current = nil
		for _, s := range before {
			if !s.endedAt.IsZero() && s.endedAt.Before(completeUntil) {
				s.loss = latest
				l.current = append(l.current, s)
			} else {
				l.start(ctx, s.script)
			}
		}
	}
}

func (l *Load) interrupt() {
	for _, s := range l.current {
		s.stop()
	}
	l.running.Wait()
}

// wait waits for the scripts or sequels that run, and reports those that take too long.
func (l *Load) wait() {
	timeout := time.AfterFunc(finishTimeout, func() {
		for _, s := range l.current {
			s.failUnlessStopped("still waits for %s", s.awaited.Load())
		}
	})
	l.running.Wait()
	timeout.Stop()
}

// Finish waits for the scripts, runs their sequels, and checks that their outcomes have not changed since. Call it after
// the last fault, and after the other workloads have ended, because it may end a restored cluster's verification period.
func (l *Load) Finish(ctx context.Context) {
	l.wait()
	for _, s := range l.current {
		if s.sequel != nil && s.loss != nil {
			l.run(ctx, s, s.sequel)
		}
	}
	l.wait()
	for _, s := range l.current {
		if !s.endedAt.IsZero() {
			s.checkKept(ctx)
		}
	}
	if err := l.removeSchedules(ctx); err != nil && ctx.Err() == nil {
		l.cfg.Report("operation", "scenarios: %v", err)
	}
}

// removeSchedules deletes the schedules that scripts have left, so that the cluster can come to rest.
func (l *Load) removeSchedules(ctx context.Context) error {
	page, err := l.admin.Schedules(ctx, api.ScheduleFilter{})
	for _, s := range page.Schedules {
		if err == nil && s.Task.Action == action {
			err = l.admin.RemoveSchedule(ctx, s.FleetID, s.Name)
		}
	}
	return err
}

// Checks returns how often each rule was checked.
func (l *Load) Checks() map[string]int { return l.checks.Counts() }

// Close stops the scripts, and waits for them.
func (l *Load) Close() {
	l.interrupt()
	l.admin.Close()
}
