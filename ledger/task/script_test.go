package task

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// TestTasksScripts runs the golden scripts of the task shard. Each directive is a command
// (label=value arguments; task IDs are one-letter names) or one of: checkpoint, freeze, thaw,
// restart, task, list, live, counts. The output shows the outcome, the records written and the
// events emitted.
func TestTasksScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/tasks", func(t *testing.T, path string) {
		s := newScript(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.Parse(d)
			out := s.run(t, d.Cmd)
			checkInvariants(t, s.tasks)
			out = s.named(out)
			return ledgertest.Shorten(out)
		})
		ledgertest.CheckChain(t, 1, s.Journal.Records, s.tasks.Head())
	})
}

type script struct {
	ledgertest.Script
	tasks  *Tasks
	twin   *pagedTwin
	labels map[shard.TaskID]string
}

func newScript(t *testing.T) *script {
	s := &script{Script: ledgertest.NewScript(), labels: map[shard.TaskID]string{}}
	s.tasks, s.Journal = newTestTasks(t, 1, s.Cold)
	s.twin = newPagedTwin(t, 1, s.Cold, nil)
	return s
}

// id returns a label's task ID: a is 1, b is 2, and so on. Longer labels name tasks that the ledger
// created.
func (s *script) id() shard.TaskID {
	for id, l := range s.labels {
		if l == s.Args["id"] {
			return id
		}
	}
	return s.idOf(s.Args["id"])
}

func (s *script) idOf(label string) shard.TaskID {
	n, shardID := int64(label[0]-'a')+1, uint32(s.Num("shard", 1))
	if _, other, ok := strings.Cut(label, "@"); ok { // a task of another shard
		shardID = uint32(must(strconv.Atoi(other)))
	}
	id := shard.NewTaskID(shardID, 1000+n, uint64(n))
	s.labels[id] = label
	return id
}

func (s *script) label(id shard.TaskID) string {
	if l, ok := s.labels[id]; ok {
		return l
	}
	if t, ok, _ := s.tasks.Task(id); ok && t.Txn != nil && t.Txn.Role != RoleNone { // created by the ledger
		l := fmt.Sprintf("%s-of-%s", t.Txn.Role, s.label(t.Txn.Of))
		for _, known := range s.labels {
			if known == l {
				l += "-again"
			}
		}
		s.labels[id] = l
		return l
	}
	return id.String()
}

func (s *script) spec() Spec {
	p := testSpec()
	p.Fleet, p.Action, p.Target = s.Text("fleet", "default"), s.Text("action", "vet"), s.Text("target", "go")
	p.Key, p.SubmittedBy, p.Session, p.Description = s.Text("key", ""), s.Text("by", ""), s.Text("session", ""), s.Text("description", "")
	if of := s.Text("key-of", ""); of != "" { // the task's ID
		p.Key = s.idOf(of).String()
	}
	p.Priority = Priority(s.Num("priority", 1))
	p.Guarantee = must(shard.ParseGuarantee(s.Text("guarantee", "at_least_once")))
	if s.Has("guarantee-number") {
		p.Guarantee = shard.Guarantee(s.Num("guarantee-number", 0))
	}
	p.DeadlineMillis, p.NotBeforeMillis, p.LeaseMillis = s.Num("deadline", 0), s.Num("not-before", 0), s.Num("lease", 60_000)
	p.Retry = RetryPolicy{MaxRetries: uint32(s.Num("retries", 3)), Backoff: Backoff(s.Num("backoff", 0)),
		InitialDelayMillis: s.Num("delay", 1000), MaxDelayMillis: s.Num("max-delay", 60_000)}
	if s.Has("parent") {
		p.Parent = s.idOf(s.Args["parent"])
	}
	p.Provenance = provenanceOfCustomer(s.Text("customer", ""))
	if v := s.Text("input", ""); v != "" {
		p.Input = []byte(v)
	}
	if v := s.Text("after", ""); v != "" {
		p.After = s.ids(v)
	}
	return p
}

func (s *script) command(name string) shard.Command {
	id, agent, epoch := shard.TaskID{}, s.Text("agent", "w1"), uint64(s.Num("epoch", 0))
	if s.Has("id") {
		id = s.id()
	}
	switch name {
	case "submit":
		return submitOf(id, s.spec())
	case "complete":
		return &Complete{ID: id, Agent: agent, Epoch: epoch, Result: []byte(s.Text("result", "")), Node: s.Text("node", "n1"),
			AssignedMillis: s.Num("assigned", 0), StartedMillis: s.Num("started", 0), StolenFrom: s.Text("stolen-from", "")}
	case "fail":
		return &Fail{ID: id, Agent: agent, Epoch: epoch, Error: s.Text("error", "boom"), Retryable: !s.Has("no-retry"), Node: s.Text("node", "n1"),
			Result: []byte(s.Text("result", ""))}
	case "expire":
		return &Expire{ID: id, Agent: agent, Epoch: epoch, Reason: Reason(s.Num("reason", 0))}
	case "due":
		return &Due{ID: id}
	case "timeout":
		return &Timeout{ID: id}
	case "cancel":
		return &Cancel{ID: id, By: s.Text("by", ""), Reason: s.Text("reason", "")}
	case "retry":
		return &Retry{ID: id, By: s.Text("by", "")}
	case "refused":
		return &Refused{ID: id, Agent: agent, Epoch: epoch, Verb: s.Text("verb", "renew"), Code: shard.Code(s.Num("code", int64(shard.StaleLease)))}
	case "ruled":
		return &Ruled{ID: id, Fleet: s.Text("fleet", "f"), Capability: s.Text("capability", "erase:crm"), Guarantee: shard.AtLeastOnce, By: s.Text("by", "alice"),
			Code: shard.Code(s.Num("code", int64(shard.OK))), Packs: s.Text("packs", ""), Detail: s.Text("detail", ""), Evidence: s.Text("evidence", ""),
			Regulations: s.List("refs"), Classification: s.Text("classification", "")}
	case "evict-settled":
		return &EvictSettled{BeforeMillis: s.Num("before", s.Now+1), IDs: []shard.TaskID{id}}
	case "evict":
		return &Evict{BeforeMillis: s.Num("before", s.Now+1), IDs: []shard.TaskID{id}}
	case "evict-keeping-key":
		return &EvictEffects{BeforeMillis: s.Now + 1, Effects: []EvictedEffect{{ID: id}}}
	case "recall-for-customer":
		return &RecallForCustomer{Recall: *s.command("recall").(*Recall), Customer: s.Text("customer", "")}
	case "saga-for-customer":
		return &SagaForCustomer{Saga: *s.command("saga").(*Saga), Customer: s.Text("customer", "")}
	case "key-send":
		return &KeySend{KeyRef: KeyRef{"default", "vet:go", "chat"}, Name: "m", Value: []byte("1"), IdempotencyKey: s.Text("message", ""),
			Task: submitOf(id, s.spec()).Append(nil)}
	case "supersede-copy":
		return &SupersedeCopy{ID: id, Fleet: "default", Key: s.Text("key", "")}
	case "adopt-copy":
		return &AdoptCopy{ID: id, Fleet: "default", Key: s.Text("key", ""), Original: s.Text("original", "")}
	case "mark-session-gap":
		return &MarkSessionGap{IDs: slices.Repeat(s.ids(s.Text("ids", "")), int(s.Num("times", 1)))}
	case "erase":
		return &Erase{ID: id, By: s.Text("by", ""), Reason: s.Text("reason", "")}
	case "clock-step":
		return &shard.ClockStep{ToMillis: s.Num("to", 0)}
	case "audit-format":
		return &shard.AuditFormat{Version: uint8(s.Num("version", shard.AuditFormatNow))}
	case "format":
		return &shard.Format{Version: uint8(s.Num("version", shard.Format2))}
	case "agent-deregister":
		return &control.AgentDeregister{ID: agent}
	}
	return s.txnCommand(name, id, agent, epoch)
}

func (s *script) run(t *testing.T, cmd string) string {
	if c := s.command(cmd); c != nil {
		s.Index++
		o, events := s.twin.applyBeside(t, s.tasks, shard.At{Index: s.Index, Term: uint64(s.Num("term", 0)), TimeMillis: s.Now}, c.Append(nil))
		checkTallies(t, s.twin.Tasks)
		return s.answer(o, events)
	}
	switch cmd {
	case "freeze", "checkpoint":
		puts, deletes, meta := s.tasks.Freeze()
		if err := ledgertest.UniqueKeys(puts, deletes); err != nil {
			t.Fatal(err)
		}
		s.Cold.Write(puts, deletes)
		s.Meta = meta
		out := s.rows(puts, deletes)
		if cmd == "checkpoint" {
			s.tasks.Thaw()
		}
		return out + s.memory()
	case "messages":
		return s.messages()
	case "reservations":
		return s.reservations()
	case "outbox":
		return s.letters()
	case "handed":
		var b strings.Builder
		s.tasks.Handed(func(x Brief, list []Handoff) { fmt.Fprintln(&b, s.label(x.ID), len(list)) })
		return b.String()
	case "pins":
		var lines []string
		for p := range s.tasks.Pins {
			lines = append(lines, fmt.Sprintf("%s agent=%s epoch=%d hold=%d\n", s.label(p.ID), p.Agent, p.Epoch, p.HoldMillis))
		}
		slices.Sort(lines)
		return strings.Join(lines, "")
	case "stuck":
		return s.stuck()
	case "thaw":
		s.tasks.Thaw()
		return s.memory()
	case "restart": // from the last checkpoint, without replay
		s.twin = newPagedTwin(t, 1, s.Cold, s.Meta)
		if err := s.tasks.Restore(s.Meta); err != nil {
			return err.Error() + "\n"
		}
		return s.memory()
	case "task":
		v, ok, err := s.tasks.Task(s.id())
		if !ok || err != nil {
			return fmt.Sprintf("found=%v err=%v\n", ok, err)
		}
		return s.task(&v)
	case "marks":
		v, _, err := s.tasks.Task(s.id())
		return fmt.Sprintf("session-gap=%v remote-dependent=%v err=%v\n", v.SessionGap, v.RemoteDependent, err)
	case "list":
		return s.list()
	case "live":
		var b strings.Builder
		s.tasks.Live(func(x Brief) bool {
			fmt.Fprintf(&b, "%s %s %s %s %s %s attempts=%d epoch=%d created=%d ready=%d not-before=%d deadline=%d lease=%d\n", s.label(x.ID), x.State,
				x.Fleet, x.Capability, x.Priority, x.Guarantee, x.Attempts, x.Epoch, x.CreatedMillis, x.ReadyMillis, x.NotBeforeMillis, x.DeadlineMillis, x.LeaseMillis)
			return true
		})
		return b.String()
	case "counts":
		var b strings.Builder
		for st, n := range s.tasks.Counts() {
			if n > 0 {
				fmt.Fprintf(&b, "%s=%d ", shard.State(st), n)
			}
		}
		return b.String() + "\n"
	}
	t.Fatalf("no directive %q", cmd)
	return ""
}

func (s *script) stuck() string {
	var b strings.Builder
	for _, id := range s.tasks.Stuck() {
		fmt.Fprintln(&b, s.label(id))
	}
	return b.String()
}

func (s *script) memory() string { return fmt.Sprintf("in memory: %d\n", s.tasks.slab.used) }

func (s *script) rows(puts []shard.KV, deletes [][]byte) string {
	var b strings.Builder
	name := func(k []byte) string {
		if k[0] == prefixKey {
			return "k"
		}
		return string(k[:1]) + " " + s.label(shard.TaskID(k[1:]))
	}
	for _, kv := range puts {
		if kv.Key[0] == prefixOutbox {
			fmt.Fprintf(&b, "put letter %d\n", kv.Key[16])
			continue
		}
		fmt.Fprintf(&b, "put %s\n", name(kv.Key))
	}
	for _, k := range deletes {
		if k[0] == prefixOutbox {
			fmt.Fprintf(&b, "delete letter %d\n", k[16])
			continue
		}
		fmt.Fprintf(&b, "delete %s\n", name(k))
	}
	return b.String()
}

func (s *script) task(v *Task) string {
	return fmt.Sprintf("%s %s epoch=%d attempts=%d agent=%q result=%s error=%q key=%q deadline=%d\n  created=%d updated=%d completed=%d not-before=%d ready=%d\n",
		s.label(v.ID), v.State, v.Epoch, v.Attempts, v.Agent, v.Result, v.Error, v.Spec.Key, v.Spec.DeadlineMillis,
		v.CreatedMillis, v.UpdatedMillis, v.CompletedMillis, v.NotBeforeMillis, v.ReadyMillis) + s.txn(v.Txn)
}

func (s *script) list() string {
	q := Query{Fleet: s.Text("fleet", ""), Action: s.Text("action", ""), Target: s.Text("target", ""), Agent: s.Text("agent", ""),
		Session: s.Text("session", ""), Customer: s.Text("customer", ""), NoParent: s.Has("no-parent"), Limit: int(s.Num("limit", 0))}
	if v := s.Text("after", ""); v != "" {
		q.After = s.idOf(v)
	}
	if v := s.Text("states", ""); v != "" {
		for _, n := range strings.Split(v, ",") {
			q.States = append(q.States, must(shard.ParseState(n)))
		}
	}
	ts, err := s.tasks.List(q)
	if err != nil {
		return err.Error() + "\n"
	}
	var b strings.Builder
	for i := range ts {
		fmt.Fprintf(&b, "%s %s\n", s.label(ts[i].ID), ts[i].State)
	}
	return b.String()
}

// answer formats an outcome with its records and events.
func (s *script) answer(o shard.Outcome, events []Event) string {
	var b strings.Builder
	b.WriteString(ledgertest.FormatOutcome(o, s.label))
	for _, e := range events {
		s.label(e.ID)
	}
	b.WriteString(s.Records(s.label))
	for _, e := range events {
		fmt.Fprintf(&b, "event %s %s -> %s attempts=%d epoch=%d agent=%q settled=%v not-before=%d ready=%d", s.label(e.ID), ledgertest.OrNone(e.From.String()), e.State,
			e.Attempts, e.Epoch, e.Agent, e.Settled, e.NotBeforeMillis, e.ReadyMillis)
		if h := e.Handoff; h != nil {
			fmt.Fprintf(&b, " handoff=%d,%s,%s", h.Number, h.State, h.To)
		}
		b.WriteString("\n")
	}
	return b.String()
}
