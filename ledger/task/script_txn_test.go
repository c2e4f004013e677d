package task

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/shard"
)

// ids reads labels joined by plus signs.
func (s *script) ids(v string) (list []shard.TaskID) {
	for _, l := range strings.Split(v, "+") {
		list = append(list, s.idOf(l))
	}
	return list
}

func (s *script) hookOf(name string) Hook {
	v := s.Text(name, "")
	if v == "" {
		return Hook{}
	}
	action, target, _ := strings.Cut(v, ":")
	return Hook{Action: action, Target: target, Input: []byte(`{"hook":1}`), MaxRetries: uint32(s.Num("hook-retries", 0))}
}

func (s *script) terms() Terms {
	m := Terms{Self: s.Has("self"), Approvers: uint32(s.Num("approvers", 0)), Rule: s.Text("rule", ""), SkipDependents: s.Has("skip"),
		Verify: s.hookOf("verify"), Rollback: s.hookOf("rollback"), OnUnknown: s.Has("on-unknown"), OnFailure: s.Has("on-failure"),
		OnFailureAll: s.Has("on-failure-all"), Snapshot: []byte(s.Text("snapshot", ""))}
	m.Verifier, m.AttemptMillis = s.Text("verifier", ""), s.Num("attempt-timeout", 0)
	if v := s.Text("allowed", ""); v != "" {
		m.Allowed = strings.Split(v, "+")
	}
	if len(m.Snapshot) == 0 {
		m.Snapshot = nil
	}
	if v := s.Text("gate", ""); v != "" {
		m.Gate = []byte(v)
	}
	return m
}

func (s *script) txnCommand(name string, id shard.TaskID, agent string, epoch uint64) shard.Command {
	switch name {
	case "declare":
		p, m := s.spec(), s.terms()
		c := &Declare{ID: id, RequestHash: DeclareHash(&p, &m), Spec: p, Terms: m, Node: "n1", Instance: s.Text("instance", "")}
		if m.Self {
			c.Agent = agent
		}
		return c
	case "lease":
		return &Lease{ID: id, Agent: agent, Node: "n1"}
	case "release":
		return &Release{ID: id, Agent: agent, Epoch: epoch}
	case "steal":
		return &Steal{ID: id, From: s.Text("from", "w1"), FromEpoch: uint64(s.Num("from-epoch", 0)), Agent: agent, Node: s.Text("node", "n2"), Epoch: epoch,
			FromLoad: uint32(s.Num("from-load", 900)), ToLoad: uint32(s.Num("to-load", 100))}
	case "approve", "reject":
		c := &Decide{ID: id, By: s.Text("by", ""), Reject: name == "reject", Reason: s.Text("reason", "")}
		if s.Has("digest") {
			c.Digest = [32]byte{byte(s.Num("digest", 0))}
		} else if t, ok, _ := s.tasks.Task(id); ok {
			c.Digest = t.RequestHash
		}
		return c
	case "hold":
		return &Hold{ID: id, Approvers: uint32(s.Num("approvers", 1)), Rule: s.Text("rule", "")}
	case "recall":
		p, m := s.spec(), s.terms()
		return &Recall{Fleet: p.Fleet, Key: p.Key, Agent: s.Text("agent", "w1"), Node: "n1", Instance: s.Text("instance", ""),
			RequestHash: DeclareHash(&p, &m)}
	case "resolve":
		as, _ := ParseResolution(s.Text("as", "completed"))
		return &Resolve{ID: id, By: s.Text("by", ""), As: as, Evidence: s.Text("evidence", ""), Result: []byte(s.Text("result", ""))}
	case "doubt":
		return &Doubt{ID: id, Agent: agent, Epoch: epoch, Reason: s.Text("reason", "")}
	case "checkpoint-task", "snapshot-task":
		return &Attach{ID: id, Agent: agent, Epoch: epoch, Snapshot: name == "snapshot-task", Version: uint64(s.Num("version", 0)), State: []byte(s.Text("state", ""))}
	case "rollback":
		c := &Rollback{ID: id, By: s.Text("by", ""), Reason: s.Text("reason", "")}
		if s.Has("saga") {
			c.Saga = s.idOf(s.Args["saga"])
		}
		return c
	case "saga":
		c := &Saga{ID: id, Fleet: "default", Session: "s1", By: s.Text("by", ""), Reason: s.Text("reason", "")}
		if v := s.Text("steps", ""); v != "" {
			c.Steps = s.ids(v)
		}
		return c
	case "step-ended":
		return &StepEnded{Saga: id, Step: s.idOf(s.Args["step"]), State: must(shard.ParseState(s.Args["state"])), Stuck: s.Has("stuck")}
	case "watch":
		return &Watch{ID: id, Dependent: s.idOf(s.Args["dependent"])}
	case "dependency":
		state, _ := shard.ParseState(s.Text("state", ""))
		return &Dependency{ID: id, On: s.idOf(s.Args["on"]), State: state}
	case "ack":
		return &Ack{Seqs: []uint64{uint64(s.Num("seq", 0))}}
	case "saga-ask":
		return &SagaAsk{Fleet: "default", Session: "s1", Cause: id}
	}
	return s.format2Command(name, id, agent, epoch)
}

// format2Command builds a command that requires format 2 or later.
func (s *script) format2Command(name string, id shard.TaskID, agent string, epoch uint64) shard.Command {
	switch name {
	case "interrupt":
		return &Interrupt{ID: id, TimedOut: s.Has("timeout"), By: s.Text("by", ""), Reason: s.Text("reason", ""), Agent: agent, Epoch: epoch,
			AssignedMillis: s.Num("assigned", 900), StartedMillis: s.Num("started", 950)}
	case "end-attempt":
		observed := map[string]Observed{"fail": ObservedFailure, "unknown": ObservedUnknown, "release": ObservedRelease}[s.Text("as", "")]
		return &EndAttempt{Fail: *s.command("fail").(*Fail), Observed: observed, NotDone: s.Has("not-done"), DelayMillis: s.Num("after", 0)}
	case "pin":
		return &Pin{ID: id, Agent: agent, Epoch: epoch, HoldMillis: s.Num("hold", 0), AssignedMillis: s.Now}
	case "unpin":
		return &Unpin{ID: id, Agent: agent, Epoch: epoch}
	case "resolve-attempt":
		return &ResolveAttempt{Resolve: *s.command("resolve").(*Resolve), Epoch: epoch}
	case "cluster-restored":
		return &shard.ClusterRestored{ClusterID: [16]byte{2}, From: [16]byte{1}, Name: "q", Shards: 2, EpochFloor: epoch, Source: "backup", Members: []shard.Node{{NodeID: "n1", PeerAddr: "n1:1", RaftID: 1}}}
	case "detach":
		return &SaveSteps{Claim: Claim{ID: id, Agent: agent, Epoch: epoch}, Steps: []NewStep{{Name: "next", Kind: StepChild, Child: shard.NewTaskID(9, 1, 1), Detached: true}}}
	case "child-lost":
		return lostChild(StepRef{id, "next", 1}, shard.TaskID{})
	case "judge":
		return s.judgedCommand(id, agent, epoch)
	case "consent":
		return &Consent{ID: id, By: s.Text("by", ""), Reason: s.Text("reason", "")}
	case "offer", "accept", "refuse", "queue", "withdraw", "end":
		return s.handoffCommand(name, id, agent, epoch)
	case "restate":
		c := &Restate{ID: id, RequestHash: [32]byte{byte(s.Num("request", 9))}, Context: []byte(s.Text("context", "{}"))}
		if t, ok, _ := s.tasks.Task(id); ok && !s.Has("stale") {
			c.Was = t.RequestHash
		}
		return c
	}
	if c := s.messageCommand(name, agent); c != nil {
		return c
	}
	return s.reservationCommand(name, id, agent)
}

func (s *script) handoffCommand(name string, id shard.TaskID, agent string, epoch uint64) shard.Command {
	switch name {
	case "offer":
		return &HandoffOffer{ID: id, Agent: agent, Epoch: epoch, Node: "n1", AssignedMillis: s.Num("assigned", 900), StartedMillis: s.Num("started", 950),
			Key: s.Text("key", "k1"), To: s.Text("to", "w2"), Person: s.Has("person"), Capability: s.Text("capability", ""),
			AnswerByMillis: s.Num("answer-by", 0), Pack: []byte(s.Text("pack", `{"next":"step 3"}`))}
	case "accept":
		return &HandoffAccept{ID: id, Number: uint32(s.Num("number", 1)), Agent: s.Text("agent", "w2"), Node: "n2", HeldMillis: s.Num("held", 0)}
	}
	as := map[string]HandoffState{"refuse": HandoffRefused, "queue": HandoffQueued, "withdraw": HandoffWithdrawn, "end": HandoffEnded}[name]
	return &HandoffAnswer{ID: id, Number: uint32(s.Num("number", 1)), As: as, By: s.Text("by", "w2"), Node: "n2", Reason: s.Text("reason", ""),
		Next: s.Text("next", ""), AnswerByMillis: s.Num("answer-by", 0)}
}

func (s *script) letters() string {
	var b strings.Builder
	for _, l := range s.tasks.Outbox(100) {
		c := must(DecodeCommand(l.Command))
		fmt.Fprintf(&b, "letter %d to shard %d: ", l.Seq, l.Shard)
		switch c := c.(type) {
		case *Watch:
			fmt.Fprintf(&b, "watch %s for %s\n", s.label(c.ID), s.label(c.Dependent))
		case *Dependency:
			fmt.Fprintf(&b, "dependency of %s on %s is %s\n", s.label(c.ID), s.label(c.On), ledgertest.OrNone(c.State.String()))
		case *Rollback:
			fmt.Fprintf(&b, "rollback of %s by saga %s\n", s.label(c.ID), s.label(c.Saga))
		case *StepEnded:
			fmt.Fprintf(&b, "step %s of saga %s is %s stuck=%v\n", s.label(c.Step), s.label(c.Saga), c.State, c.Stuck)
		default:
			fmt.Fprintf(&b, "%T %+v\n", c, c)
		}
	}
	return s.named(b.String())
}

var taskIDs = regexp.MustCompile(`\bt[0-9a-v]{26}\b`)

// named replaces task IDs in text by their labels.
func (s *script) named(text string) string {
	return taskIDs.ReplaceAllStringFunc(text, func(m string) string {
		id, err := shard.ParseTaskID(m)
		if err != nil {
			return m
		}
		return s.label(id)
	})
}

func (s *script) txn(x *Txn) string {
	if x == nil {
		return ""
	}
	var b strings.Builder
	for _, a := range x.Approvals {
		fmt.Fprintf(&b, "  approved by %s at %d\n", a.By, a.Millis)
	}
	for _, l := range []struct {
		name string
		ids  []shard.TaskID
	}{{"waits for", x.Waits}, {"waited for by", x.Watchers}, {"steps", x.Steps}} {
		for _, id := range l.ids {
			fmt.Fprintf(&b, "  %s %s\n", l.name, s.label(id))
		}
	}
	if x.Saved.Version > 0 {
		fmt.Fprintf(&b, "  checkpoint %d by %s at epoch %d: %s\n", x.Saved.Version, x.Saved.Agent, x.Saved.Epoch, x.Saved.State)
	}
	for i := range x.Handoffs {
		h := &x.Handoffs[i]
		fmt.Fprintf(&b, "  handoff %d is %s: from %s at epoch %d to %s epoch=%d asked=%v answer-by=%d reason=%q pack=%s\n", h.Number, h.State, h.From, h.FromEpoch, h.To,
			h.Epoch, h.Asked, h.AnswerByMillis, h.Reason, h.Pack)
	}
	for _, f := range []struct {
		name string
		on   bool
	}{{"stuck", x.Stuck}, {"cancel", x.Cancel}, {"undo", x.Undo}, {"asked", x.Asked}} {
		if f.on {
			fmt.Fprintf(&b, "  %s\n", f.name)
		}
	}
	return b.String()
}

// TestTxnRoundTrip checks that transaction rows preserve every field.
func TestTxnRoundTrip(t *testing.T) {
	id, other := shard.NewTaskID(3, 5, 7), shard.NewTaskID(4, 6, 8)
	d := must(DecodeCommand(recordedCommands(t)["Declare"])).(*Declare)
	for _, x := range []*Txn{new(Txn), {Terms: d.Terms, Approvals: []Approval{{By: "ann", Millis: 5}}, Waits: []shard.TaskID{id}, Watchers: []shard.TaskID{other, id},
		Node: "n1", Instance: "i", Leased: 9, Role: RoleSaga, Of: id, Verify: other, Rollback: id, Saga: other, Steps: []shard.TaskID{id, other}, Next: 1,
		Rounds: 3, Asked: true, Cancel: true, Undo: true, Stuck: true, Saved: Saved{Version: 2, Epoch: 3, Agent: "w", Millis: 4, State: []byte(`1`)}, Snapshot: []byte(`2`)},
		{HeldMillis: 9, Handoffs: []Handoff{{Number: 1, State: HandoffEnded, Key: "k", From: "w1", FromEpoch: 5, To: "w2"},
			{Number: 2, State: HandoffQueued, Key: "l", From: "w1", FromEpoch: 5, To: "ann", Person: true, Capability: "a:b", Asked: []string{"w2"}, Epoch: 6,
				Reason: "later", OfferedMillis: 7, AnswerByMillis: 8, ChangedMillis: 9, Pack: []byte(`{}`)}}}} {
		b := x.append(nil)
		got, err := decodeTxn(b)
		if err != nil || !bytes.Equal(got.append(nil), b) || fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", x) {
			t.Errorf("%v\n%+v\n%+v", err, got, x)
		}
		for i := range b {
			if _, err := decodeTxn(b[:i]); err == nil {
				t.Errorf("an encoding truncated to %d of %d bytes was accepted", i, len(b))
			}
		}
	}
}

func TestParseVerifyResult(t *testing.T) {
	for in, want := range map[string]verifyVerdict{``: verdictUnknown, `null`: verdictUnknown, `true`: verdictYes, ` "yes" `: verdictYes, `false`: verdictNo, `"no"`: verdictNo,
		`{"happened":true}`: verdictYes, `{"x":{"happened":true},"happened" : false , "y":[1,"}"]}`: verdictNo, `{"happened":"partial"}`: verdictPartial, `{"happened":1}`: verdictUnknown,
		`{"a\"happened":true}`: verdictUnknown, `{}`: verdictUnknown, `{"happened":null}`: verdictUnknown, `[true]`: verdictUnknown, `{"happened"`: verdictUnknown, `{"happened":`: verdictUnknown, `{"a":"`: verdictUnknown} {
		if got, _ := parseVerifyResult([]byte(in)); got != want {
			t.Errorf("%s: %s, want %s", in, got, want)
		}
	}
	if _, r := parseVerifyResult([]byte(`{"result": {"a":[1,2,"\"]"]}, "happened": true}`)); string(r) != `{"a":[1,2,"\"]"]}` {
		t.Errorf("result %s", r)
	}
	if got := string(rawjson.AppendQuoted(nil, "a\"\\\n\xffü")); got != "\"a\\\"\\\\\\u000a\uFFFDü\"" {
		t.Errorf("quoted %s", got)
	}
}

func (s *script) judgedCommand(id shard.TaskID, agent string, epoch uint64) shard.Command {
	c := &Judged{Complete: Complete{ID: id, Agent: agent, Epoch: epoch, Result: []byte(s.Text("result", `{"n":1}`)), Node: "n1"},
		Passed: !s.Has("refused"), Reason: s.Text("reason", ""), By: s.Text("by", "schema")}
	for check := range strings.SplitSeq(s.Text("check", ""), "+") {
		if action, target, ok := strings.Cut(check, ":"); ok {
			c.Checks = append(c.Checks, Hook{Action: action, Target: target})
		}
	}
	return c
}
