package keyed

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Send appends a message to a key's mailbox, and starts a run if none is open.
func (s *Service) Send(ctx context.Context, in api.KeyedSend) (api.KeyedReceipt, error) {
	out, err := s.SendMany(ctx, api.KeyedBatch{Messages: []api.KeyedSend{in}})
	if err != nil {
		return api.KeyedReceipt{}, err
	}
	if e := out.Messages[0].Error; e != nil {
		return api.KeyedReceipt{}, e
	}
	return out.Messages[0].KeyedReceipt, nil
}

// SendMany is Send for several messages. Those of one shard are proposed together.
func (s *Service) SendMany(ctx context.Context, in api.KeyedBatch) (out api.KeyedVerdicts, err error) {
	if len(in.Messages) > api.MaxKeyedBatch {
		return out, problem.BatchTooLarge.Errorf("the request has %d messages; the limit is %d", len(in.Messages), api.MaxKeyedBatch)
	}
	if err := s.requireFormat(ctx); err != nil {
		return out, err
	}
	out.Messages = make([]api.KeyedVerdict, len(in.Messages))
	var pending []*tasks.Message
	position := map[*tasks.Message]int{}
	for i := range in.Messages {
		m, e := s.parseMessage(ctx, &in.Messages[i])
		out.Messages[i].Error = e
		if e == nil {
			pending = append(pending, m)
			position[m] = i
		}
	}
	keyowner.Reroute(ctx, s.router, func() bool {
		s.assignShards(ctx, pending)
		failures := s.readClasses(ctx, pending)
		pending = slices.DeleteFunc(pending, func(m *tasks.Message) bool {
			out.Messages[position[m]].Error = failures[m.Shard]
			return failures[m.Shard] != nil
		})
		var verdicts []api.SubmitVerdict
		verdicts, err = s.tasks.SubmitMessages(ctx, pending, func(m *tasks.Message) bool {
			stored, _ := s.lookUp(ctx, m) // in doubt, the rules' decision is recorded
			return stored.HasMessage
		})
		var again []*tasks.Message
		for i, v := range verdicts {
			verdict := s.verdictOf(ctx, pending[i], v)
			out.Messages[position[pending[i]]] = verdict
			if problem.IsKeyMoved(verdict.Error) {
				again = append(again, pending[i])
			}
		}
		pending = again
		return len(pending) > 0
	})
	return out, err
}

// assignShards locates each key once, so that its messages stay in order if it moves meanwhile.
func (s *Service) assignShards(ctx context.Context, messages []*tasks.Message) {
	shards := map[task.KeyRef]uint32{}
	for _, m := range messages {
		ref := m.Send.KeyRef
		if shards[ref] == 0 {
			shards[ref] = s.locate(ctx, ref)
		}
		m.Shard = shards[ref]
	}
}

// readClasses sets the KeyClasses of the messages that rules judge, with one read per shard. It returns the errors by shard.
func (s *Service) readClasses(ctx context.Context, messages []*tasks.Message) map[uint32]*api.Error {
	byShard := map[uint32][]*tasks.Message{}
	for _, m := range messages {
		if s.tasks.Governed(m.Send.Fleet) {
			byShard[m.Shard] = append(byShard[m.Shard], m)
		}
	}
	failures := map[uint32]*api.Error{}
	for _, shard := range slices.Sorted(maps.Keys(byShard)) {
		q := query{Shard: shard}
		for _, m := range byShard[shard] {
			q.ClassesOf = append(q.ClassesOf, m.Send.KeyRef)
		}
		found, err := s.read(ctx, q)
		failures[shard] = problem.FromOrNil(err)
		for i, classes := range found.Classes {
			byShard[shard][i].KeyClasses = classes
		}
	}
	return failures
}

func (s *Service) lookUp(ctx context.Context, m *tasks.Message) (snapshot, error) {
	return s.read(ctx, query{Shard: m.Shard, Key: m.Send.KeyRef, Part: partOwner, Message: m.Send.MessageID()})
}

// verdictOf converts the verdict of a message's run. It acknowledges a rejected message that was delivered before.
func (s *Service) verdictOf(ctx context.Context, m *tasks.Message, v api.SubmitVerdict) api.KeyedVerdict {
	receipt := api.KeyedReceipt{Message: m.Send.MessageID().String(), TaskID: v.TaskID, Duplicate: v.Replayed}
	if v.Error == nil {
		return api.KeyedVerdict{KeyedReceipt: receipt}
	}
	compared := slices.Contains([]string{ledger.KeyReused.String(), ledger.MailboxFull.String(), ledger.CustomerDiffers.String()}, v.Error.Code)
	unavailable := v.Error.Status >= 500 && !route.LacksSpace(v.Error)
	if compared || unavailable {
		return api.KeyedVerdict{Error: v.Error}
	}
	stored, err := s.lookUp(ctx, m)
	if !stored.HasMessage {
		return api.KeyedVerdict{Error: cmp.Or(problem.FromOrNil(err), v.Error)}
	}
	receipt.TaskID = cmp.Or(stored.Owner, stored.Key.OpenTaskID)
	if m.Run.Customer != "" { // the receipt must not lead to another customer's reply
		if run, err := s.tasks.Task(ctx, receipt.TaskID, 0); err != nil || cmp.Or(run.Customer, m.Run.Customer) != m.Run.Customer {
			return api.KeyedVerdict{Error: v.Error}
		}
	}
	receipt.Duplicate = true
	return api.KeyedVerdict{KeyedReceipt: receipt}
}

func (s *Service) parseMessage(ctx context.Context, in *api.KeyedSend) (*tasks.Message, *api.Error) {
	run := in.Task
	ref, e := parseRef(api.KeyRef{FleetID: run.FleetID, Capability: run.Action + ":" + run.Target, Key: in.Key})
	send := task.KeySend{KeyRef: ref, Name: in.Name, Value: in.Value, By: ops.Actor(ctx, in.By), IdempotencyKey: in.IdempotencyKey}
	e = cmp.Or(e, checkRun(&run), checkKey("idempotency_key", in.IdempotencyKey), spec.CheckStateTTL(in.StateTTLSeconds),
		steps.CheckName(in.Name), steps.CheckValue(in.Name, in.Value), spec.CheckBy(send.By))
	if e != nil {
		return nil, e
	}
	if len(send.Value) == 0 {
		send.Value = []byte("null")
	}
	if send.IdempotencyKey == "" { // the router may repeat the command
		send.IdempotencyKey = rand.Text()
	}
	run.Input = send.Value
	s.tasks.ApplyDeclaration(ref.Fleet, &run)
	if level, err := ledger.ParseGuarantee(run.Guarantee); run.Guarantee != "" && err == nil && level != ledger.AtLeastOnce {
		return nil, problem.InvalidKeyed.Errorf("a keyed run cannot have the guarantee %s", run.Guarantee).WithHint("omit the guarantee, and call an effect from the run")
	}
	_, declaredTTL := s.tasks.Declarations.Keyed(ref.Fleet, run.Action, run.Target)
	send.StateTTLMillis = int64(math.Ceil(1000 * cmp.Or(in.StateTTLSeconds, declaredTTL)))
	return &tasks.Message{Send: send, Run: run}, nil
}

// checkRun rejects the fields of a task that a message cannot honour.
func checkRun(run *api.TaskSpec) *api.Error {
	switch {
	case len(run.Input) > 0 && string(run.Input) != "null":
		return problem.InvalidKeyed.Errorf("task.input is set, but a run's input is the key's state").WithHint("pass the data as the message's value")
	case run.IdempotencyKey != "":
		return problem.InvalidKeyed.Errorf("task.idempotency_key is set, but a run has none").WithHint("set the message's idempotency_key")
	case run.NotBefore != nil || len(run.After) > 0:
		return problem.InvalidKeyed.Errorf("a message cannot have a delay or a dependency").WithHint("send it from a task that has them")
	}
	return nil
}
