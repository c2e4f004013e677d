package tasks

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Message is a message to a keyed workflow. Any message may start a run, so each is admitted as that task.
type Message struct {
	Send  task.KeySend // without its task
	Run   api.TaskSpec // with its declaration applied, and with the message's value as its input
	Shard uint32

	KeyClasses []string // see [task.Tasks.KeyClasses]; needed only if [Tasks.Governed]
}

// SubmitMessages admits messages and proposes them in order. delivered reports whether a message is already stored.
func (n *Tasks) SubmitMessages(ctx context.Context, messages []*Message, delivered func(*Message) bool) ([]api.SubmitVerdict, error) {
	b, err := n.newBuilder(ctx, len(messages), "messages")
	if err != nil {
		return nil, err
	}
	b.pinned = true
	b.message = true
	admitted := map[task.KeyRef][]string{} // the data classes of this batch's earlier messages
	ctx = allowKeyed(ctx)
	envelope := Envelope(func(i int, run ledger.Command) ledger.Command {
		spec.DeclaredSpec(run).Input = nil // the ledger passes the state
		send := messages[i].Send
		send.Task = run.Append(nil)
		return &send
	})
	return n.admit(ctx, admission{
		operation:    "send_keyed",
		size:         len(messages),
		compareFirst: true, // a run has no idempotency key
		fleet:        func(i int) string { return messages[i].Send.Fleet },
		build: func(i int) (ledger.Command, *task.Ruled, *api.Error) {
			m := messages[i]
			b.by = m.Send.By
			b.keyless = m.Shard
			c, ruled, err := n.checkedCommand(ctx, &b, new(task.Submit), &m.Run, i, nil)
			if key := m.Send.KeyRef; err == nil && n.Governed(key.Fleet) {
				if classes := slices.Concat(m.KeyClasses, admitted[key]); len(classes) > 0 {
					c, ruled, err = n.judgeUnder(classes, b, m, i, c)
				}
				if run, ok := c.(*task.Declare); ok && err == nil && task.Sensitive(run.Terms.Classification) {
					all := slices.Concat(admitted[key], run.Spec.InheritedClasses(), []string{run.Terms.Classification})
					admitted[key] = slices.Compact(slices.Sorted(slices.Values(all)))
				}
			}
			if ruled != nil && delivered(m) {
				ruled = nil
			}
			return c, ruled, err
		},
		commit: func(cmds []ledger.Command, verdicts []api.SubmitVerdict) {
			n.Decide(ctx, envelope.enclose(cmds), shardsOf(cmds), func(i int, a route.CommandResult) { verdicts[i] = messageVerdict(a) })
		},
	}), nil
}

// Governed reports whether rules judge the tasks of a fleet.
func (n *Tasks) Governed(fleet string) bool { return n.rules.Governs(fleet) }

// judgeUnder judges the i-th message again, with further data classes. If the rules demand nothing, the message keeps
// its own command, so that it can still join a run that lacks those classes.
func (n *Tasks) judgeUnder(classes []string, b builder, m *Message, i int, own ledger.Command) (ledger.Command, *task.Ruled, *api.Error) {
	p := ledger.DecodeProvenance(b.inherited.provenance)
	p.Merge(&ledger.Provenance{Classes: classes}, "")
	b.inherited.provenance = p.Encode()
	c, ruled, err := n.taskCommand(&b, new(task.Submit), &m.Run, i, nil)
	if strict, ok := c.(*task.Declare); ok && (strict.Terms.Approvers > 0 || strict.Spec.Guarantee != ledger.AtLeastOnce) {
		return c, ruled, err
	}
	return own, ruled, err
}

func messageVerdict(a route.CommandResult) api.SubmitVerdict {
	switch {
	case a.Err != nil:
		return api.SubmitVerdict{Error: problem.From(a.Err)}
	case a.Outcome.Code != ledger.OK:
		return api.SubmitVerdict{Error: problem.RefusedKeyed(a.Outcome)}
	case a.Outcome.ID.IsZero():
		return api.SubmitVerdict{Replayed: a.Outcome.Replayed}
	}
	return api.SubmitVerdict{TaskID: a.Outcome.ID.String(), Replayed: a.Outcome.Replayed}
}

type allowKeyedKey struct{}

// allowKeyed returns a context whose tasks may have a keyed capability.
func allowKeyed(ctx context.Context) context.Context {
	return context.WithValue(ctx, allowKeyedKey{}, true)
}

// rejectKeyed returns an error for a plain task of a keyed handler, which would run without a key and a state.
func (n *Tasks) rejectKeyed(ctx context.Context, s *task.Spec) *api.Error {
	if keyed, _ := n.Declarations.Keyed(s.Fleet, s.Action, s.Target); keyed && ctx.Value(allowKeyedKey{}) == nil {
		return problem.CapabilityKeyed.Errorf("%s:%s is keyed, and starts only when a message is sent to a key", s.Action, s.Target)
	}
	return nil
}
