package sites

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// An origin that has lost history verifies new effects before it sends them. The receiver remembers the keys that the
// origin has forgotten, so it answers for the verifier if its ledger is proof:
//
//   - "Yes" if it has completed the same request under the effect's key.
//   - "No" if it is a hub that lacks the key and has lost no history. A site never says so, because the effect may have
//     gone to another site or to an earlier device.
//
// In every other case, and whenever a site has an agent of its own for the effect, the verifier runs.

// maxRecalledBytes limits the request and the result of a recalled effect, which do not cross in parts. The verifier of a
// larger effect runs as usual.
const maxRecalledBytes = 64 << 10

func (e *end) fitsRecall(size int) bool { return size <= min(maxRecalledBytes, e.responseBytes()) }

// lostUntilMillis returns the end of the cluster's latest loss of history, or 0. known is false if this node lacks a shard.
func (e *end) lostUntilMillis() (millis int64, known bool) {
	for _, shard := range e.taskShards() {
		m := e.r.TaskShard(shard)
		if m == nil {
			return 0, false
		}
		m.View(func(t *task.Tasks) { millis = max(millis, t.LostUntilMillis()) })
	}
	return millis, true
}

// isNewWork reports whether neither a task nor its cause is older than the latest loss of history.
func (e *end) isNewWork(t *api.Task) bool {
	lostUntil, known := e.lostUntilMillis()
	if !known || t.Provenance != nil && t.Provenance.LostHistoryAt != nil {
		return false
	}
	parent, err := ledger.ParseTaskID(t.ParentTaskID)
	hasOldParent := err == nil && parent.Millis() <= lostUntil
	return t.CreatedAt.UnixMilli() > lostUntil && !hasOldParent
}

// effectInDoubt returns the copy of the new effect that a task verifies because of a loss of history. It returns nil
// if the receiver's ledger proves nothing about the effect.
func (e *end) effectInDoubt(ctx context.Context, verifier *api.Task) (*api.TaskSpec, error) {
	if verifier.AboutTaskID == "" {
		return nil, nil
	}
	effect, err := e.read(ctx, verifier.AboutTaskID)
	if isMissing(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	afterLoss := isUnknown(effect) && effect.CauseCode == cause.Restored.String()
	if !afterLoss || effect.VerifyTaskID != verifier.TaskID || !covers(e.Outbound, effect.Action, effect.Target) {
		return nil, nil
	}
	if effect.IdempotencyKey == "" || tasks.IsGeneratedKey(effect.IdempotencyKey) || !e.isNewWork(effect) {
		return nil, nil
	}
	if e.AtSite {
		able, err := e.directory.Agents(ctx, api.AgentFilter{Action: effect.Action, Target: effect.Target})
		if err != nil || slices.ContainsFunc(able.Agents, func(a api.Agent) bool { return a.AgentID != e.agent }) {
			return nil, err
		}
	}
	copied := e.copyOf(effect)
	if !e.fitsRecall(copied.Size()) {
		return nil, nil
	}
	return &copied.Task, nil
}

// recallEffect returns the outcome of a verifier if this cluster's ledger has the answer, or nil.
func (e *end) recallEffect(ctx context.Context, verifier *api.NewCopy) (*api.CopyOutcome, error) {
	if verifier.Verifies == nil || !covers(e.Inbound, verifier.Verifies.Action, verifier.Verifies.Target) {
		return nil, nil
	}
	effect := e.completeCopy(&api.NewCopy{CopySpec: api.CopySpec{Task: *verifier.Verifies}})
	key, err := e.storedKey(ctx, effect.IdempotencyKey, func(t *api.Task) bool { return isCopyOf(t, &effect) })
	if err != nil || key == "" {
		return nil, err
	}
	earlier, err := tasks.ByKey(ctx, e.tasks, e.fleet, key)
	if err != nil && !isMissing(err) {
		return nil, err
	}
	if earlier == nil && err == nil && !e.AtSite {
		if lostUntil, known := e.lostUntilMillis(); known && lostUntil == 0 {
			return &api.CopyOutcome{State: ledger.StateCompleted.String(), Result: []byte(`{"happened":false}`)}, nil
		}
	}
	if earlier == nil || earlier.State != ledger.StateCompleted.String() || !e.fitsRecall(len(earlier.Result)) {
		return nil, nil
	}
	effect.FleetID = e.fleet
	effect.IdempotencyKey = key
	if same, err := tasks.RepeatsChild(ctx, e.tasks, effect, earlier); !same {
		return nil, err
	}
	answer := []byte(`{"happened":true}`)
	if len(earlier.Result) > 0 {
		answer = fmt.Appendf(nil, `{"happened":true,"result":%s}`, earlier.Result)
	}
	return &api.CopyOutcome{State: earlier.State, Result: answer, Classes: tasks.DataClassesOf(earlier).Sensitive()}, nil
}
