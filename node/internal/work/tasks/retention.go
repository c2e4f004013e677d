package tasks

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// MinTaskRetention is the shortest allowed retention of finished tasks. It exceeds the duration of
// any request, including retries.
const MinTaskRetention = control.MinRetentionMillis * time.Millisecond

// Limits of retentionLoop.
const (
	retentionInterval  = 15 * time.Second
	retentionPage      = 512  // tasks deleted per command
	retentionSteps     = 8192 // a page ends at the task that reaches this many steps, because deleting them blocks the shard
	retentionIdlePages = 32   // consecutive pages without a deletion that end a round
)

var finishedStates = []ledger.State{ledger.StateCompleted, ledger.StateFailed, ledger.StateCancelled, ledger.StateTimedOut, ledger.StateRolledBack}

// retentionPolicy holds each fleet's task retention, as read from the local control replica.
type retentionPolicy struct {
	fleets     map[string]control.Retention
	rest       control.Retention // default for fleets without their own setting
	nodeMillis int64             // the node's own retention, which a setting for every fleet replaces in rest
	preset     bool              // the node's own retention is a default, not the operator's choice
	clockJumps func(millis int64) int64

	nodeDeadLetters time.Duration // the node's own period for dead letters; see route.Settings

	ancestors *ancestry
	pruning   *pruning // if set, it replaces every retention
}

func (n *Tasks) retentionPolicy() *retentionPolicy {
	ms := n.Cfg.TaskRetention.Milliseconds()
	p := &retentionPolicy{fleets: map[string]control.Retention{}, rest: control.Retention{TaskMillis: ms, KeyMillis: ms}, nodeMillis: ms, clockJumps: n.Cfg.Clock.RecentJumps, preset: n.Cfg.DefaultRetention}
	p.nodeDeadLetters = n.Cfg.DeadLetterRetention
	p.ancestors = n.newAncestry(p)
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Retentions() {
			p.fleets[x.Fleet] = x
		}
	})
	if x, ok := p.fleets[control.EveryFleet]; ok {
		p.rest = x
	}
	return p
}

// keep returns a task's retention in milliseconds; 0 means forever.
func (p *retentionPolicy) keep(t *task.Task) int64 {
	if p.pruning != nil {
		return p.pruning.ageMillis
	}
	keep := p.ofFleet(t.Spec.Fleet, deduplicates(t))
	if t.DeadLetter() || isRetriedCopy(t) || isFailedCopy(t.State, t.Steps.Owned, t.Spec.SubmittedBy) {
		keep = p.keepDeadLetter(t)
	}
	if keep != 0 && inBacklog(t) && !p.hasSetting(t.Spec.Fleet) {
		return max(keep, p.withClockJumps(backlog.Retention.Milliseconds()))
	}
	return keep
}

// deduplicates reports whether deleting a task frees an idempotency key: its own, or the IDs of a keyed run's messages.
// An erased run has lost the name of its key, but not those IDs. A fork never has them.
func deduplicates(t *task.Task) bool {
	ownsMessages := t.Steps.Run != (task.KeyedRun{}) && t.Steps.ForkedFrom.IsZero()
	return t.Spec.Key != "" || ownsMessages
}

// hasSetting reports whether an admin's setting covers a fleet. Such a setting has no exception.
func (p *retentionPolicy) hasSetting(fleet string) bool {
	return p.fleets[fleet].Fleet != "" || p.rest.Fleet != ""
}

// inBacklog reports whether a task belongs to the record of a crew's backlog.
func inBacklog(t *task.Task) bool {
	return t.Spec.Action == backlog.Action && t.Txn != nil && bytes.Contains(t.Txn.Terms.Gate, []byte(backlog.CheckAction))
}

func (p *retentionPolicy) settingOf(fleet string) control.Retention {
	if x, ok := p.fleets[fleet]; ok {
		return x
	}
	return p.rest
}

func (p *retentionPolicy) ofFleet(fleet string, keyed bool) int64 {
	x := p.settingOf(fleet)
	return p.withClockJumps(x.KeepMillis(keyed))
}

// withClockJumps extends a retention period by the size of any clock jumps during that period, so that tasks
// are kept for the full duration in real time.
func (p *retentionPolicy) withClockJumps(millis int64) int64 {
	if millis == 0 {
		return 0
	}
	return millis + p.clockJumps(millis)
}

// shortest returns the shortest retention of any fleet, or 0 if all keep tasks forever.
func (p *retentionPolicy) shortest() int64 {
	if p.pruning != nil {
		return p.pruning.ageMillis
	}
	least := shorterPeriod(p.rest.KeepMillis(false), p.deadLetterMillis(p.rest))
	for _, x := range p.fleets {
		least = shorterPeriod(least, shorterPeriod(x.KeepMillis(false), p.deadLetterMillis(x)))
	}
	return p.withClockJumps(least)
}

// retentionLoop proposes the eviction of expired tasks on the shards that this node leads. The
// ledger rechecks each task.
func (n *Tasks) retentionLoop() {
	n.warnOfShortDeadLetterPeriod()
	from := map[uint32]ledger.TaskID{}
	n.Every(retentionInterval, func() {
		if fleet.ClusterPaused(n.Router) {
			return
		}
		p := n.retentionPolicy()
		for shard := range n.Shards() {
			if leader, _ := n.Leaders.Of(shard); shard != spec.ControlShard && leader == n.ID.RaftID {
				from[shard] = n.evictEnded(shard, p, n.LedgerMillis(), from[shard])
			}
		}
	})
}

// Evict deletes a batch of the shard's tasks whose retention has expired at now. It starts after the given
// task ID, and returns the ID at which the next call should continue.
func (n *Tasks) Evict(shard uint32, now int64, from ledger.TaskID) (next ledger.TaskID) {
	p := n.retentionPolicy()
	return n.evictEnded(shard, p, now, from)
}

// evictEnded scans the tasks after the given ID and evicts the expired ones. IDs sort by creation time, so it
// stops at tasks younger than the shortest retention. It returns the position for the next round.
func (n *Tasks) evictEnded(shard uint32, p *retentionPolicy, now int64, from ledger.TaskID) (next ledger.TaskID) {
	if p.pruning == nil {
		n.expireTombstones(shard, p, now)
		n.expireKeys(shard, now)
	}
	m, keep := n.TaskShard(shard), p.shortest()
	if m == nil || keep == 0 {
		return ledger.TaskID{}
	}
	s := n.newEvictions(shard, p, now)
	if p.pruning == nil {
		saved, _ := n.keptPages.LoadAndDelete(shard)
		pages, _ := saved.(keptPages)
		s.kept = pages.unexpired(now, keep)
		defer func() { n.keptPages.Store(shard, s.kept) }()
	}
	q := task.Query{Peek: true, After: from, Limit: retentionPage, States: finishedStates}
	for barren := 0; n.Ctx.Err() == nil && barren < retentionIdlePages && !p.pruning.done(); {
		q.After = s.skipKept(q.After)
		var page task.Page
		var err error
		m.View(func(t *task.Tasks) { page, err = t.Scan(q) })
		if err != nil {
			n.Cfg.Logger.Warn("cannot scan for expired tasks", "layer", "L7", "shard", shard, "error", err)
			return ledger.TaskID{}
		}
		limitSteps(&page)
		kept := keptPage{after: q.After, last: page.Next, scanned: now, unskippable: !page.More}
		cmds := s.of(s.withoutKept(s.expired(page.Tasks, &kept), &kept))
		s.remember(kept)
		if barren++; len(cmds) > 0 {
			barren = 0
		}
		for _, c := range cmds {
			if a := n.Do(n.Ctx, shard, []ledger.Command{c})[0]; a.Err != nil {
				p.pruning.fail(a.Err)
				return q.After // the shard's next leader will retry
			}
		}
		n.awaitCheckpointStart(m)
		if q.After = page.Next; !page.More || page.Next.Millis() >= now-keep {
			return ledger.TaskID{}
		}
		if s.beforeFormat8 && len(s.sessions) >= maxListedSessions {
			break
		}
	}
	return q.After
}

// limitSteps shortens a page whose tasks have many steps.
func limitSteps(page *task.Page) {
	steps := uint32(0)
	for i := 0; i < len(page.Tasks)-1; i++ {
		if steps += page.Tasks[i].Steps.Seq; steps >= retentionSteps {
			page.Tasks, page.Next, page.More = page.Tasks[:i+1], page.Tasks[i].ID, true
		}
	}
}

// evictions selects the tasks to delete in one round.
type evictions struct {
	n      *Tasks
	policy *retentionPolicy
	now    int64

	beforeFormat8 bool
	diskIsShort   bool
	quotaIsShort  map[string]bool        // by fleet
	sessions      map[task.Relation]bool // caches resolve
	unreadable    map[uint32]bool        // shards that have failed in this round
	kept          keptPages
}

func (n *Tasks) newEvictions(shard uint32, p *retentionPolicy, now int64) *evictions {
	return &evictions{n: n, policy: p, now: now, diskIsShort: p.pruning != nil || n.Store.Space().Level >= raftstore.SpaceTight,
		beforeFormat8: n.FormatOf(shard) < ledger.Format8,
		quotaIsShort:  map[string]bool{}, sessions: map[task.Relation]bool{}, unreadable: map[uint32]bool{}}
}

// expired returns the tasks whose own retention has ended, and that no caller or failed rollback needs. It notes in
// page when the others must be examined again.
func (s *evictions) expired(tasks []task.Task, page *keptPage) (expired []*task.Task) {
	for i := range tasks {
		t := &tasks[i]
		keep := s.policy.keep(t)
		switch {
		case keep == 0:
		case t.CompletedMillis >= s.now-keep:
			page.nextExpiry = shorterPeriod(page.nextExpiry, t.CompletedMillis+keep)
		case s.policy.ancestors.neededByCallers(t) >= s.now-keep, t.Txn != nil && t.Txn.Stuck:
			page.unskippable = true
		default:
			expired = append(expired, t)
		}
	}
	return expired
}

// of returns the commands that evict some tasks, after marking the sessions that outlive them. The ledger
// checks only that each task finished no later than the newest task being evicted.
func (s *evictions) of(tasks []*task.Task) (cmds []ledger.Command) {
	var plain, settled []ledger.TaskID
	var effects, pruned []task.EvictedEffect
	var evicted []*task.Task
	var before int64
	for _, t := range tasks {
		switch {
		case s.policy.pruning.done():
			continue
		case s.policy.pruning != nil && s.n.FormatOf(t.ID.Shard()) >= ledger.Format4:
			x, ok := withFingerprint(*t)
			if !ok {
				continue
			}
			pruned = append(pruned, x)
		case t.Txn == nil:
			plain = append(plain, t.ID)
		case t.Spec.Guarantee != ledger.ExactlyOnce:
			settled = append(settled, t.ID)
		case s.n.FormatOf(t.ID.Shard()) < ledger.Format3: // older formats have no tombstone in which to keep the idempotency key
			continue
		default:
			x, ok := withFingerprint(*t)
			if !ok {
				continue
			}
			effects = append(effects, x)
		}
		before = max(before, t.CompletedMillis+1)
		s.policy.pruning.count(t)
		evicted = append(evicted, t)
	}
	s.markGaps(evicted)
	if slices.ContainsFunc(evicted, s.waitsForUnreadableShard) { // a shard has failed since the search for relatives
		return s.of(slices.DeleteFunc(evicted, s.waitsForUnreadableShard))
	}
	if len(plain) > 0 {
		cmds = append(cmds, &task.Evict{BeforeMillis: before, IDs: plain})
	}
	if len(settled) > 0 {
		cmds = append(cmds, &task.EvictSettled{BeforeMillis: before, IDs: settled})
	}
	if len(effects) > 0 {
		cmds = append(cmds, &task.EvictEffects{BeforeMillis: before, Effects: effects})
	}
	if len(pruned) > 0 {
		cmds = append(cmds, &task.Prune{BeforeMillis: before, Effects: pruned})
	}
	return cmds
}

// Retentions lists the retention settings of all fleets.
func (n *Tasks) Retentions(ctx context.Context) (api.RetentionPage, error) {
	p, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodRetention, struct{}{}, n.retentionsHere)
	p.DefaultMillis, p.EffectKeysMillis = n.Cfg.TaskRetention.Milliseconds(), n.effectKeyMillis()
	policy := n.retentionPolicy()
	p.DefaultDeadLettersMillis = new(policy.deadLetterMillis(control.Retention{TaskMillis: p.DefaultMillis}))
	p.DefaultExtensionMillis = new(MaxRetentionExtension.Milliseconds())
	for i := range p.Retentions {
		x := &p.Retentions[i]
		x.DeadLettersKeptMillis = cmp.Or(x.DeadLettersKeptMillis, &x.TasksMillis)                 // an older leader omits it
		x.EffectiveExtensionMillis = cmp.Or(x.EffectiveExtensionMillis, p.DefaultExtensionMillis) // likewise
	}
	return p, err
}

func (n *Tasks) retentionsHere(ctx context.Context, _ struct{}) (api.RetentionPage, error) {
	out := api.RetentionPage{Retentions: []api.Retention{}}
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return out, err
	}
	policy := n.retentionPolicy()
	n.Control.View(func(c *control.Control) {
		for _, p := range c.Retentions() {
			out.Retentions = append(out.Retentions, policy.render(p))
		}
		for _, p := range c.RecordRetentions() {
			out.Records = append(out.Records, api.RecordRetention{FleetID: p.Fleet, RecordsMillis: p.Millis, NoArchive: p.Drop, By: p.By, SetAt: spec.TimePtr(p.SetMillis)})
		}
	})
	return out, nil
}

// SetRetention sets a fleet's task retention.
func (n *Tasks) SetRetention(ctx context.Context, in api.Retention) (api.Retention, error) {
	in.SetAt = nil
	in.DeadLettersKeptMillis = nil
	in.EffectiveExtensionMillis = nil
	c := &control.FleetRetention{Fleet: in.FleetID, TaskMillis: in.TasksMillis, KeyMillis: in.KeysMillis, By: in.By}
	var err error
	if c.ExtensionMillis, err = n.extensionSetting(ctx, &in); err != nil {
		return in, err
	}
	if c.DeadLetterMillis, in.Warning, err = n.deadLetterSetting(ctx, &in); err != nil {
		return in, err
	}
	err = n.rules.Fleets.Change(ctx, fleet.Change{Setting: c, MeetsDefault: n.deletesAsSoon(&in)}, func() error {
		return n.changeRetention(ctx, in.FleetID, in.By, periodHint, c)
	})
	return in, err
}

const periodHint = "tasks_ms, keys_ms and dead_letters_ms are milliseconds after a task finishes: use 0 (forever) or a value from one minute to 100 years"

// RemoveRetention resets a fleet's task retention to the default.
func (n *Tasks) RemoveRetention(ctx context.Context, fleet string) error {
	by := api.CallerOf(ctx).Name
	return n.changeRetention(ctx, fleet, by, "", &control.FleetRetention{Fleet: fleet, Remove: true, By: by})
}

// SetRecordRetention sets a fleet's audit record retention.
func (n *Tasks) SetRecordRetention(ctx context.Context, in api.RecordRetention) (api.RecordRetention, error) {
	in.SetAt = nil
	err := n.rules.Fleets.Change(ctx, fleet.Change{Setting: &control.FleetRecords{Fleet: in.FleetID}, MeetsDefault: n.keepsAsLong(&in)}, func() error {
		return n.changeRetention(ctx, in.FleetID, in.By, "records_ms is milliseconds after a record is written: use 0 (forever) or a value from one second to 100 years",
			&control.FleetRecords{Fleet: in.FleetID, Millis: in.RecordsMillis, Drop: in.NoArchive, By: in.By})
	})
	return in, err
}

// RemoveRecordRetention resets a fleet's audit record retention to the setting for "*".
func (n *Tasks) RemoveRecordRetention(ctx context.Context, name string) error {
	by := api.CallerOf(ctx).Name
	return n.rules.Fleets.Change(ctx, fleet.Change{Setting: &control.FleetRecords{Fleet: name}, Remove: true}, func() error {
		return n.changeRetention(ctx, name, by, "", &control.FleetRecords{Fleet: name, Remove: true, By: by})
	})
}

// keepsAsLong reports whether a setting keeps audit records at least as long as the default for all fleets.
func (n *Tasks) keepsAsLong(in *api.RecordRetention) (ok bool) {
	n.Control.View(func(c *control.Control) {
		for _, x := range c.RecordRetentions() {
			ok = ok || x.Fleet == control.EveryFleet && x.Millis != 0 && in.RecordsMillis >= x.Millis && (x.Drop || !in.NoArchive)
		}
	})
	return ok || in.RecordsMillis == 0
}

// deletesAsSoon reports whether a setting deletes tasks no later than the default for all fleets.
func (n *Tasks) deletesAsSoon(in *api.Retention) bool {
	p := n.retentionPolicy()
	all, isSet := p.fleets[control.EveryFleet]
	longer := func(a, b int64) bool { return shorterPeriod(a, b) != a }
	keepsDeadLettersLonger := in.DeadLettersMillis != nil && longer(*in.DeadLettersMillis, p.deadLetterMillis(all))
	keepsTasksLonger := longer(in.TasksMillis, all.TaskMillis) || longer(in.KeysMillis, all.KeyMillis)
	extension := cmp.Or(in.ExtensionMillis, new(p.extensionMillis(in.FleetID)))
	keepsLonger := keepsTasksLonger || keepsDeadLettersLonger || *extension > p.extensionMillis(control.EveryFleet)
	return !isSet || !keepsLonger
}

func (n *Tasks) changeRetention(ctx context.Context, fleet, by, hint string, c ledger.Command) error {
	if fleet == "" || len(fleet) > spec.MaxNameBytes || len(by) > spec.MaxNameBytes {
		return problem.Invalid("fleet_id is missing, or a name is too long")
	}
	if e := cmp.Or(spec.CheckBy(by), spec.CheckNames("fleet_id", fleet)); e != nil {
		return e
	}
	if e := spec.CheckText("fleet_id", fleet); e != nil && hint != "" { // removals pass no hint and must accept any name already stored
		return e
	}
	return n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error {
		e := problem.RetentionInvalid.Errorf("%s", o.Detail)
		e.Hint = cmp.Or(hint, e.Hint)
		return e
	})
}
