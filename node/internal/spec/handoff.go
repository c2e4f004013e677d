package spec

import (
	"encoding/json"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// BriefOf returns the task summary that is shown with a handoff.
func BriefOf(t *task.Task) *task.Brief {
	return &task.Brief{ID: t.ID, Fleet: t.Spec.Fleet, Capability: t.Spec.Action + ":" + t.Spec.Target, State: t.State,
		DeadlineMillis: t.Spec.DeadlineMillis, LeaseMillis: t.Spec.LeaseMillis, Attempts: t.Attempts}
}

// RenderHandoff converts a handoff to its API form. It includes the handoff context if whole is
// true.
func RenderHandoff(b *task.Brief, h *task.Handoff, whole bool) api.Handoff {
	out := api.Handoff{HandoffID: task.HandoffID(b.ID, h.Number), State: h.State.String(), TaskID: b.ID.String(), TaskState: b.State.String(), FleetID: b.Fleet,
		Capability: b.Capability, Key: h.Key, From: h.From, To: h.To, Person: h.Person, Chosen: h.Capability, Asked: h.Asked, Reason: h.Reason, Epoch: h.Epoch,
		Attempt: int(b.Attempts) + 1, Lease: float64(b.LeaseMillis) / 1000,
		Deadline: TimePtr(b.DeadlineMillis), OfferedAt: TimeOf(h.OfferedMillis), AnswerBy: TimePtr(h.AnswerByMillis), ChangedAt: TimeOf(h.ChangedMillis)}
	if whole && h.Pack != nil {
		out.Context = new(api.Pack)
		_ = json.Unmarshal(text.Within(h.Pack), out.Context) // a node marshaled it from an api.Pack
	}
	return out
}
