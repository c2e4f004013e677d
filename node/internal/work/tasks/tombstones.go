package tasks

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// DefaultEffectKeyRetention is how long the idempotency key of an exactly_once task is kept after
// the task finishes.
const DefaultEffectKeyRetention = 90 * 24 * time.Hour

// effectKeyMillis returns the configured retention of exactly_once keys; 0 means forever.
func (n *Tasks) effectKeyMillis() int64 {
	return max(cmp.Or(n.Cfg.EffectKeyRetention, DefaultEffectKeyRetention), 0).Milliseconds()
}

// tombstoneMillis returns the retention of a tombstone; 0 means forever. The key of a pruned task stays as long as it
// would have without pruning. If that is forever, it stays as long as an effect's, or keys would fill the disk.
func (n *Tasks) tombstoneMillis(p *retentionPolicy, t *task.Task) int64 {
	effect, own := p.withClockJumps(n.effectKeyMillis()), p.ofFleet(t.Spec.Fleet, true)
	switch {
	case t.Spec.Guarantee != ledger.ExactlyOnce:
		return cmp.Or(own, effect)
	case t.Pruned && effect != 0:
		return max(own, effect)
	}
	return effect
}

// expireTombstones deletes a shard's tombstones whose retention has expired at now. After many that have not, it
// leaves the rest to the next call.
func (n *Tasks) expireTombstones(shard uint32, p *retentionPolicy, now int64) {
	m := n.TaskShard(shard)
	if m == nil {
		return
	}
	saved, _ := n.expiryFrom.LoadAndDelete(shard)
	next, _ := saved.(ledger.TaskID)
	for barren := 0; barren < retentionIdlePages && n.Ctx.Err() == nil; {
		var c task.ExpireTombstones
		var err error
		m.View(func(t *task.Tasks) { c, next, err = n.expiredTombstones(t, p, now, next) })
		if err != nil {
			n.Cfg.Logger.Warn("cannot scan for expired idempotency keys", "layer", "L7", "shard", shard, "error", err)
			return
		}
		if len(c.IDs) > 0 && n.Do(n.Ctx, shard, []ledger.Command{&c})[0].Err != nil || next.IsZero() {
			return
		}
		if len(c.IDs) == 0 {
			barren++
		}
	}
	n.expiryFrom.Store(shard, next)
}

// expiredTombstones returns the command for one page of tombstones, and the cursor of the next page or zero.
func (n *Tasks) expiredTombstones(t *task.Tasks, p *retentionPolicy, now int64, after ledger.TaskID) (c task.ExpireTombstones, next ledger.TaskID, err error) {
	least := p.withClockJumps(n.effectKeyMillis())
	early, err := t.EarlyDeletions()
	if shortest := p.shortest(); early.Tombstones > 0 && shortest > 0 && (least == 0 || shortest < least) {
		least = shortest
	}
	if err != nil || least == 0 {
		return c, next, err
	}
	c.BeforeMillis = now - least
	ids, next, err := t.ExpiredTombstones(c.BeforeMillis, after)
	for _, id := range ids {
		x, _, err := t.Tombstone(id)
		if err != nil {
			return c, next, err
		}
		if keep := n.tombstoneMillis(p, &x.Task); keep > 0 && x.CompletedMillis < now-keep {
			c.IDs = append(c.IDs, id)
		}
	}
	return c, next, err
}

// taskOrTombstone reads a task from a replica. If only its tombstone is left, evicted is true.
func taskOrTombstone(m *route.TaskMachine, id ledger.TaskID) (t task.Tombstone, evicted bool, err error) {
	var live bool
	if t.Task, live, err = m.Task(id); err == nil && !live {
		m.View(func(s *task.Tasks) { t, evicted, err = s.Tombstone(id) })
	}
	if route.IsPayloadDamaged(err) { // only the result is essential: a caller would take a missing one for null
		t.Task, live, err = m.TaskWith(id, task.PayloadResult)
		t.Task.Error = cmp.Or(t.Task.Error, "payload_damaged: the input or context is damaged")
	}
	switch {
	case err != nil:
		return t, false, problem.From(err)
	case !live && !evicted:
		return t, false, problem.NoTask(id.String())
	}
	return t, evicted, nil
}

// readStored reads a task or its tombstone.
func (n *Tasks) readStored(ctx context.Context, id ledger.TaskID) (api.Task, error) {
	return route.Read(ctx, n.Router, id.Shard(), route.MethodTask, id, n.storedHere)
}

// rejectEvicted returns a task_not_found error if the result of a read is a tombstone.
func rejectEvicted(ctx context.Context, t api.Task, err error) (api.Task, error) {
	if err != nil || !t.Evicted {
		return t, err
	}
	if fleet := api.CallerOf(ctx).Fleet; fleet != "" && fleet != t.FleetID {
		return api.Task{}, problem.NoTask(t.TaskID)
	}
	if t.Pruned {
		return api.Task{}, problem.TaskPruned(t.TaskID, t.State)
	}
	return api.Task{}, problem.TaskEvicted(t.TaskID, t.State)
}

// withFingerprint returns a task's entry in a command that deletes its payloads. It takes a copy, so that a page of
// tasks does not retain every payload. ok is false if they cannot be read now. If one is lost, the fingerprint is
// zero, and only an identical request repeats the key.
func withFingerprint(t task.Task) (x task.EvictedEffect, ok bool) {
	if t.Trimmed != nil {
		return task.EvictedEffect{ID: t.ID, Fingerprint: *t.Trimmed}, true
	}
	if err := t.Load(task.PayloadInput | task.PayloadContext); err != nil {
		return task.EvictedEffect{ID: t.ID}, errors.Is(err, task.ErrPayloadGone)
	}
	return task.EvictedEffect{ID: t.ID, Fingerprint: fingerprint(&t.Spec, new(termsOf(&t)))}, true
}

func termsOf(t *task.Task) task.Terms {
	if t.Txn == nil {
		return task.Terms{}
	}
	return t.Txn.Terms
}

// fingerprint hashes the parts of a request that [differing] compares but a tombstone does not keep. The
// first half of the hash covers the payloads. The second half covers the command, and is zero if the request
// names none. Fingerprints are stored, so this encoding must not change.
func fingerprint(s *task.Spec, m *task.Terms) (sum [32]byte) {
	b := fmt.Appendf(nil, "%x", s.Description)
	for _, value := range [][]byte{s.Input, contextWithoutCommand(s.Context), s.Rollback, s.Verify, s.Approval, s.Compliance, m.Snapshot} {
		b = fmt.Appendf(b, " %x", text.Digest(value))
	}
	payloads := sha256.Sum256(b)
	copy(sum[:16], payloads[:])
	if p, ok := api.PerformanceIn(s.Context); ok {
		command := sha256.Sum256(fmt.Appendf(nil, "%x %x", p.StdinDigest, cmp.Or(p.CommandDigest, fmt.Sprintf("%x", p.Command))))
		copy(sum[16:], command[:])
	}
	return sum
}

// differingFromTombstone is like [differing], but compares against the tombstone of an evicted task.
func differingFromTombstone(t *task.Tombstone, c ledger.Command) string {
	asked := task.Declare{ID: spec.DeclaredID(c), Spec: *spec.DeclaredSpec(c)}
	if d, ok := c.(*task.Declare); ok {
		asked.Terms = d.Terms
	}
	sum := fingerprint(&asked.Spec, &asked.Terms)
	task.StripPayloads(&asked.Spec, &asked.Terms)
	if field := differing(&t.Task, &asked); field != "" {
		return field
	}
	if !bytes.Equal(sum[:16], t.Fingerprint[:16]) {
		return "the payload"
	}
	if was, is, none := [16]byte(t.Fingerprint[16:]), [16]byte(sum[16:]), ([16]byte{}); was != is && was != none && is != none {
		return commandField
	}
	return ""
}
