package trust

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	// BatchInterval is how often a busy shard replicates a batch of attempt counts, unless the node has a longer
	// TallyInterval.
	BatchInterval  = 5 * time.Second
	maxBatchAgents = 1 << 12 // maximum agents in one command
	saveTurns      = 6       // batch intervals between saves of the counts file, before format 3
	flushRounds    = 32      // maximum commands per shard in one flush; enough for lease.MaxAgents
)

// Service replicates a node's tallies and computes trust scores.
type Service struct {
	*Tallies
	r       *route.Router
	started int64 // when the service started, in ledger time

	pitfalls atomic.Pointer[pitfallCounts]

	// Owned by the loop.
	day      uint32            // the current day, whose scores are not stored yet
	verified map[uint32]bool   // shards checked by rewind
	terms    map[uint32]uint64 // by shard: the last term in which this node took over the batches
}

// New returns the trust service of r's node, with the counts that the node saved.
func New(r *route.Router) *Service {
	s := &Service{Tallies: NewTallies(r.NowMillis), r: r, started: r.LedgerMillis(), verified: map[uint32]bool{}, terms: map[uint32]uint64{}}
	s.mu.since, s.day = s.started, dayOf(s.started)
	s.readFiles()
	r.Control.Watch(control.TableFormat, func() { // also runs when the replica is loaded
		r.Control.View(func(c *control.Control) { c.EachAgent(func(_ int, a *control.Agent) { s.register(c, a) }) })
	})
	r.Control.Watch(control.TableTokens, func() { r.Control.View(s.loadTokens) })
	r.Control.Watch(control.TableTallyLog, func() {
		var changed []string
		r.Control.View(func(c *control.Control) { changed = s.load(c) })
		for _, agent := range changed {
			s.Changed(agent, true)
		}
	})
	r.Control.Watch(control.TableFormat, s.requestBatch) // a format upgrade starts the import of this node's counts
	route.Handle(r, route.MethodPendingAttempts, s.pendingHere)
	return s
}

// Run starts the loop that replicates the tallies.
func (s *Service) Run() { s.r.Loop(s.loop) }

func (s *Service) loop() {
	tick := s.r.Ticker(BatchInterval)
	defer tick.Stop()
	turnsPerBatch := max(int(s.r.Cfg.TallyInterval/BatchInterval), 1)
	for turn := 1; ; {
		due := true
		select {
		case <-s.r.Ctx.Done():
			s.save()
			return
		case <-s.wake:
		case <-tick.C:
			turn++
			due = turn%turnsPerBatch == 0
			s.wakePaused()
		}
		if s.r.FormatOf(spec.ControlShard) < ledger.Format3 {
			if s.keepPending(); turn%saveTurns == 0 {
				s.save()
			}
			continue
		}
		for shard, term := range s.r.LedHere() {
			if shard == spec.ControlShard {
				s.importOwn(s.r.Ctx)
			} else if s.isReplicated() {
				s.rewind(shard)
				if due || s.terms[shard] != term {
					s.lead(shard, term)
				}
			}
		}
		s.endDay()
	}
}

// Deregistered deletes the counts of an agent that an older format has not replicated. Others outlive the registration.
func (s *Service) Deregistered(agent string) {
	s.r.Control.View(func(c *control.Control) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.mu.replicated && c.Format() < ledger.Format4 && c.NowMillis() >= s.started { // otherwise the file is newer than this replayed entry
			s.forget(agent)
		}
	})
}

// lead replicates the pending attempts of a shard that this node leads. The next turn retries a failure.
func (s *Service) lead(shard uint32, term uint64) {
	if s.terms[shard] == term {
		_ = s.sendBatches(s.r.Ctx, shard)
		return
	}
	ctx, cancel := s.r.WithCallTimeout(s.r.Ctx)
	defer cancel()
	if s.flushShard(ctx, shard) == nil { // a new leader may lack attempts that another replica has
		s.terms[shard] = term
	}
}

func (t *Tallies) isReplicated() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.replicated
}

// keepPending moves all pending attempts to the node's own counts.
func (t *Tallies) keepPending() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, log := range t.mu.shards {
		log.drop(log.applied, true)
	}
}

// sendBatches replicates the attempts of a shard that are pending on this node at the time of the call.
func (s *Service) sendBatches(ctx context.Context, shard uint32) error {
	end, _ := s.position(shard)
	for range flushRounds {
		c := s.batch(shard)
		if c == nil || c.From >= end {
			return nil
		}
		// A NotDue outcome means that another node's batch came first; catching up loads that batch.
		if err := s.r.Do(ctx, spec.ControlShard, []ledger.Command{c})[0].Err; err != nil {
			return err
		}
		if err := s.r.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
			return err
		}
	}
	return fmt.Errorf("attempts remain after %d batches", flushRounds)
}

// position returns two log indexes of a shard: the last that this node has applied, and the last whose
// attempts are replicated.
func (t *Tallies) position(shard uint32) (applied, upto uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.shard(shard).applied, t.shard(shard).upto
}

// rewind moves a shard's replicated position back if it lies beyond the end of the shard's log. That happens
// when a restore loses the last entries, whose indexes are then reused.
func (s *Service) rewind(shard uint32) {
	applied, upto := s.position(shard)
	if upto <= applied || s.verified[shard] {
		return
	}
	ctx, cancel := s.r.WithCallTimeout(s.r.Ctx)
	defer cancel()
	end, err := s.r.Store.ReadIndex(ctx, shard)
	s.verified[shard] = err == nil && (end >= upto || s.do(ctx, &control.TalliesAdd{Shard: shard, From: upto, To: end}))
}

// importOwn replicates the counts that this node collected before format 3, unless another node has
// done so.
func (s *Service) importOwn(ctx context.Context) {
	if s.isReplicated() {
		return
	}
	all, last := s.snapshot(s.r.Shards())
	for len(all) > 0 {
		k := 0
		for size := 0; k < len(all) && size < maxBatchAgents; k++ {
			size += max(len(all[k].Evidence), 1)
		}
		if k == len(all) {
			break
		}
		if !s.do(ctx, &control.TalliesImport{Tallies: all[:k]}) {
			return
		}
		all = all[k:]
	}
	last.Tallies = all // in one command with their log indexes, because a former leader may be importing too
	s.do(ctx, last)
}

// snapshot returns the node's own tallies and the command that completes their import.
func (t *Tallies) snapshot(shards uint32) (all []control.Tally, last *control.TalliesImport) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last = &control.TalliesImport{SinceMillis: t.mu.since, Upto: make([]uint64, shards)}
	onlyPending := t.mu.format >= ledger.Format4
	for _, r := range t.mu.agents {
		onlyPending = onlyPending && r.Counts == control.Counts{} && r.WatchedMillis == 0 && r.Days == nil
		all = append(all, r.Tally)
		all[len(all)-1].Counts, all[len(all)-1].Evidence = r.counts(), control.CloneEvidence(r.Evidence)
	}
	if onlyPending { // as in a new cluster. Unlike an import, batches keep deployments and kinds of results
		return nil, last
	}
	for id := range shards {
		last.Upto[id] = t.shard(id).applied
	}
	return all, last
}

// do reports whether a command succeeded. The loop retries failures.
func (s *Service) do(ctx context.Context, c ledger.Command) bool {
	a := s.r.Do(ctx, spec.ControlShard, []ledger.Command{c})[0]
	return a.Err == nil && a.Outcome.Code == ledger.OK
}
