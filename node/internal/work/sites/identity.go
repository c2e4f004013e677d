package sites

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Two clusters forget a key at different times, so a key does not identify a copy. Since format 8, a copy stores the ID of
// its original, which the carrier names, and the origin's history: a label that changes whenever the origin loses data.
// When another original arrives with the copy's key, the origin has either reused that key or lost the first task:
//
//   - In the same history it has reused the key, so the new task supersedes the copy. An effect does so only if the origin
//     has also kept the key for its whole retention, because nobody reports a disk that was reverted to a snapshot.
//   - In another or an unknown history, a task with the same request adopts the copy, and repeats nothing. The copy then
//     belongs to the new history, so the key's next use is a reuse again.
//
// A hub derives a site's history from its identity, which needs no bytes on the line and works for every release. A site
// depends on its hub's word.

// intactHistory starts the history of an origin that has never lost any. It also covers the copies that name no history.
const intactHistory = "="

func historyOf(intact bool, parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	if intact {
		return fmt.Sprintf("%s%x", intactHistory, sum[:4])
	}
	return fmt.Sprintf("%x", sum[:4])
}

func (s *Service) hasFormat8() bool { return s.r.FormatOf(spec.ControlShard) >= ledger.Format8 }

// isReusable reports whether two tasks of one origin can have a key.
func isReusable(key string) bool { return key != "" && !tasks.IsGeneratedKey(key) }

// describeKey tells the receiver how far this cluster remembers the earlier uses of a task's key.
func (e *end) describeKey(ctx context.Context, t *api.Task, c *api.CopySpec) error {
	if !isReusable(t.IdempotencyKey) {
		return nil
	}
	if api.ExactlyOnce(t.Guarantee) {
		c.KeyRetentionMillis = tasks.EffectKeyMillis(e.tasks)
	}
	id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
	lostUntil, err := route.LastLoss(ctx, e.r, id.Shard())
	if hubKnows := e.AtSite && lostUntil <= e.Identity.LostMillis; !hubKnows {
		c.History = historyOf(lostUntil == 0, e.r.ID.ClusterID, lostUntil)
	}
	return err
}

// noteRejoin ends a site's history if its device returns after a replacement or removal with other data than it left with.
func (s *Service) noteRejoin(r *record, id *api.SiteIdentity) {
	if r.Identity.ClusterID == "" && id.Generation > 0 && id.Generation != r.ReplacedGeneration && s.hasFormat8() {
		r.RejoinedMillis = s.r.LedgerMillis()
	}
	r.ReplacedGeneration = 0
}

// originOf returns the origin of a new copy. It is zero if the key alone identifies the copy.
func (e *end) originOf(ctx context.Context, c *api.NewCopy) (origin shard.CopyOrigin, _ error) {
	if !e.hasFormat8() || !isReusable(c.Task.IdempotencyKey) {
		return origin, nil
	}
	carrier, err := e.tasks.Task(api.WithStale(ctx), c.TaskID, 0) // its input never changes
	if err != nil {
		carrier, err = e.tasks.Task(ctx, c.TaskID, 0)
	}
	var in api.CarrierInput
	_ = json.Unmarshal(carrier.Input, &in) // the next check covers it
	if _, invalid := ledger.ParseTaskID(in.TaskID); invalid != nil || in.TaskID == c.Task.IdempotencyKey {
		return origin, err
	}
	origin = shard.CopyOrigin{Original: in.TaskID, History: spec.Truncate(c.History, spec.MaxNameBytes)}
	if !e.AtSite {
		id := &e.Identity
		hasLoss := id.RestoredFrom != "" || id.LostMillis != 0 || c.History != ""
		origin.History = historyOf(!hasLoss && e.RejoinedMillis == 0, id.ClusterID, id.LostMillis, e.RejoinedMillis, c.History)
	}
	return origin, nil
}

// keyQuery asks for the copy that has a scoped key, unless the given original has a superseded one.
type keyQuery struct {
	Shard    uint32 `json:"shard"`
	Fleet    string `json:"fleet"`
	Key      string `json:"key"`
	Original string `json:"original"`
}

// keyHolder is the response to a [keyQuery].
type keyHolder struct {
	Superseded bool          `json:"superseded,omitempty"`
	ID         ledger.TaskID `json:"id"` // zero if the key is free
	Original   string        `json:"original,omitempty"`
	History    string        `json:"history,omitempty"`
}

func (q *keyQuery) read(m *route.TaskMachine) (holder keyHolder, err error) {
	m.View(func(t *task.Tasks) {
		var origin shard.CopyOrigin
		holder.ID, _, err = t.PeekCopy(q.Fleet, shard.SupersededKey(q.Key, q.Original))
		holder.Superseded = !holder.ID.IsZero()
		if err == nil && !holder.Superseded {
			holder.ID, origin, err = t.PeekCopy(q.Fleet, q.Key)
		}
		holder.Original = origin.Original
		holder.History = origin.History
	})
	return holder, err
}

func (s *Service) keyHolderHere(ctx context.Context, q keyQuery) (keyHolder, error) {
	m, err := s.r.CurrentShard(ctx, q.Shard)
	if err != nil {
		return keyHolder{}, err
	}
	return q.read(m)
}

// findKeyHolder answers a query. A replica that has the carrier also has the copies of all tasks that the origin had
// forgotten by then, so a key that is free there needs no barrier.
func (e *end) findKeyHolder(ctx context.Context, carrier string, q keyQuery) (keyHolder, error) {
	owners := keyowner.Find(ctx, e.r, 1, func(int) (string, string) { return q.Fleet, q.Key })
	q.Shard = owners.Of(q.Fleet, q.Key)
	id, _ := ledger.ParseTaskID(carrier) // no replica has the zero ID
	if m := e.r.TaskShard(q.Shard); m != nil {
		_, hasCarrier, _ := m.Peek(id) // the leader reports any error
		if holder, err := q.read(m); hasCarrier && err == nil && holder.ID.IsZero() {
			return holder, nil
		}
	}
	return route.QueryLeader(ctx, e.r, q.Shard, route.MethodLinkKeyHolder, q, e.keyHolderHere)
}

// claimKey returns the stored key under which an original finds or creates its copy. It first supersedes or adopts the
// copy of another original that has the key.
func (e *end) claimKey(ctx context.Context, c *api.NewCopy, origin shard.CopyOrigin, copied *api.TaskSpec, key string) (string, error) {
	if origin.Original == "" || shard.PlainKey(key) == key {
		return key, nil
	}
	holder, err := e.findKeyHolder(ctx, c.TaskID, keyQuery{Fleet: e.fleet, Key: key, Original: origin.Original})
	isOwn := holder.Original == origin.Original
	switch {
	case err != nil, holder.ID.IsZero(), isOwn && holder.History == origin.History:
		return key, err
	case holder.Superseded:
		return shard.SupersededKey(key, origin.Original), nil
	}
	earlier, err := tasks.ByKey(ctx, e.tasks, e.fleet, key)
	if earlier == nil {
		return key, err
	}
	sameHistory := holder.isInHistory(origin.History)
	sameRequest := isCopyOf(earlier, copied)
	isReused := sameHistory || !sameRequest
	if api.ExactlyOnce(earlier.Guarantee) {
		isReused = sameHistory && earlier.CompletedAt != nil && holder.hasExpiredBefore(origin.Original, c.KeyRetentionMillis)
	}
	switch {
	case isReused && !isOwn:
		err = e.commit(ctx, holder.ID, &task.SupersedeCopy{ID: holder.ID, Fleet: e.fleet, Key: key})
	case isOwn, sameRequest && !sameHistory:
		err = e.commit(ctx, holder.ID, &task.AdoptCopy{ID: holder.ID, Fleet: e.fleet, Key: key, Original: origin.Original, History: origin.History})
	}
	return key, err
}

// isInHistory reports whether the origin has lost nothing since it sent the holder's original.
func (h *keyHolder) isInHistory(current string) bool {
	if h.History == "" {
		return h.Original != "" && strings.HasPrefix(current, intactHistory)
	}
	return h.History == current
}

// hasExpiredBefore reports whether a key's retention fits between the holder's original and a later one.
func (h *keyHolder) hasExpiredBefore(original string, retentionMillis int64) bool {
	earlier, err := ledger.ParseTaskID(h.Original)
	later, _ := ledger.ParseTaskID(original) // originOf has checked it
	return err == nil && retentionMillis > 0 && later.Millis()-earlier.Millis() >= retentionMillis
}
