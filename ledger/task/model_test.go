package task

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// model is the reference model of one task whose leases are logged. It implements the state
// transition table without shards, rows, records or indexes.
type model struct {
	second                      bool // use format 2 rules instead of format 1
	once                        bool // exactly_once; otherwise at_least_once
	verify, rollback, onUnknown bool
	need, retries               int
	deadline                    bool // the task has a deadline

	state            shard.State
	epoch            uint64
	agent            string
	by               []string
	attempts         int
	asked, child     bool // a verify task was created for this unknown outcome; it is still open
	undoing          bool // a rollback task is open
	cancelled, stuck bool
	wanted           bool // a session rollback requires undoing the task
	late             bool // the deadline has passed
	erased           bool
	sagas            int

	offered    int    // handoffs so far
	receiver   string // of the last handoff, which is open while its sender holds the task
	offerEpoch uint64
}

func (m *model) isOffered() bool {
	return m.receiver != "" && m.state == shard.StateRunning && m.epoch == m.offerEpoch
}

// handoff offers the task to another agent, or accepts or declines the offer.
func (m *model) handoff(t *rapid.T, id shard.TaskID, agent string, epoch uint64) (c shard.Command, ok bool) {
	to := rapid.SampledFrom([]string{"w1", "w2", "ann", "ann@h"}).Draw(t, "receiver")
	if !m.isOffered() || rapid.IntRange(0, 4).Draw(t, "offer again") == 0 {
		if ok = m.holds(agent, epoch) && m.state == shard.StateRunning && !m.isOffered() && to != agent; ok {
			m.offered, m.receiver, m.offerEpoch = m.offered+1, to, epoch
		}
		return &HandoffOffer{ID: id, Agent: agent, Epoch: epoch, Key: fmt.Sprint("offer", m.offered, ok), To: to}, ok
	}
	if rapid.IntRange(0, 3).Draw(t, "refused") == 0 {
		if ok = to == m.receiver; ok {
			m.receiver = ""
		}
		return &HandoffAnswer{ID: id, Number: uint32(m.offered), As: HandoffRefused, By: to}, ok
	}
	if ok = to == m.receiver && !m.over() && !m.approved(to); ok {
		m.agent, m.epoch = to, m.epoch+1
	}
	return &HandoffAccept{ID: id, Number: uint32(m.offered), Agent: to}, ok
}

// Times before, at and after the optional deadline.
const modelEarly, modelDeadline, modelLate = 1000, 5000, 6000

func (m *model) over() bool { return m.deadline && m.late }

// is reports whether two names identify the same actor. In this model each actor has one host.
func (m *model) is(a, b string) bool {
	if m.second {
		a, _, _ = strings.Cut(a, "@")
		b, _, _ = strings.Cut(b, "@")
	}
	return a == b
}

func (m *model) approved(name string) bool {
	return slices.ContainsFunc(m.by, func(by string) bool { return m.is(by, name) })
}

func (m *model) ended() bool {
	return slices.Contains([]shard.State{shard.StateCompleted, shard.StateFailed, shard.StateCancelled, shard.StateTimedOut, shard.StateRolledBack}, m.state)
}

// perhaps reports whether an incomplete attempt may have had an effect.
func (m *model) perhaps() bool { return !m.once && m.epoch > 0 && m.rollback && !m.erased }

func (m *model) broken() bool {
	return m.epoch > 0 && (m.state == shard.StateFailed || m.state == shard.StateTimedOut || m.state == shard.StateCancelled)
}

func (m *model) gate() {
	m.state = shard.StateReady
	if m.need > len(m.by) {
		m.state = shard.StateAwaitingApproval
	}
}

func (m *model) holds(agent string, epoch uint64) bool {
	return (m.state == shard.StateRunning || m.state == shard.StateUnknown) && agent == m.agent && epoch == m.epoch
}

func (m *model) settle() { m.asked, m.child = false, false }

func (m *model) notDone() {
	m.settle()
	m.attempts++
	switch {
	case m.wanted && m.perhaps():
		m.undo()
	case m.cancelled || m.wanted:
		m.state = shard.StateCancelled
	case m.attempts > m.retries:
		m.state = shard.StateFailed
	default:
		m.state = shard.StateReady
	}
}

func (m *model) done() {
	m.settle()
	if m.state = shard.StateCompleted; m.wanted && m.rollback {
		m.undo()
	}
}

func (m *model) undo() {
	m.settle()
	m.state, m.undoing, m.wanted = shard.StateRollingBack, true, false
}

func (m *model) doubt() {
	m.state = shard.StateUnknown
	m.inquire()
}

func (m *model) inquire() {
	switch {
	case m.verify && !m.asked:
		m.asked, m.child = true, true
	case m.rollback && m.onUnknown:
		m.undo()
	}
}

// step generates one command and applies it to the model. ok reports whether the ledger should
// accept it.
func (m *model) step(t *rapid.T, s *Tasks, id shard.TaskID) (c shard.Command, ok bool) {
	agent := rapid.SampledFrom([]string{"w1", "w2", "ann", "ann@h"}).Draw(t, "agent")
	epoch := m.epoch
	if rapid.IntRange(0, 5).Draw(t, "stale") == 0 {
		epoch = uint64(rapid.IntRange(1, 9).Draw(t, "epoch"))
	}
	if m.agent != "" && rapid.IntRange(0, 3).Draw(t, "holder") > 0 {
		agent = m.agent
	}
	by := rapid.SampledFrom([]string{"ann", "ann@h", "ben", "sue", "sue@h"}).Draw(t, "by")
	held := m.holds(agent, epoch)
	switch k := rapid.IntRange(0, 17).Draw(t, "command"); k {
	case 0:
		if ok = m.state == shard.StateAwaitingApproval && !m.over() && !m.is(by, "sue") && !m.approved(by); ok {
			m.by = append(m.by, by)
			m.gate()
		}
		return &Decide{ID: id, By: by}, ok
	case 1:
		if ok = m.state == shard.StateAwaitingApproval && !m.over(); ok {
			m.state = shard.StateCancelled
		}
		return &Decide{ID: id, By: by, Reject: true}, ok
	case 2, 3:
		if ok = m.state == shard.StateReady && !m.over() && !m.approved(agent); ok {
			m.state, m.agent, m.epoch = shard.StateRunning, agent, m.epoch+1
		}
		return &Lease{ID: id, Agent: agent}, ok
	case 4:
		if held {
			m.attempts++
			m.done()
		}
		return &Complete{ID: id, Agent: agent, Epoch: epoch, Result: []byte(fmt.Sprint(m.epoch))}, held
	case 5:
		if held {
			m.notDone()
		}
		return &Fail{ID: id, Agent: agent, Epoch: epoch, Retryable: true}, held
	case 6, 7:
		if ok = held && m.state == shard.StateRunning; ok && m.once {
			m.doubt()
		} else if ok {
			m.notDone()
		}
		return &Expire{ID: id, Agent: agent, Epoch: epoch}, ok
	case 8, 9:
		return m.hooks(t, s, id, k == 8)
	case 10:
		thief := rapid.SampledFrom([]string{"w1", "w2", "ann", "ann@h"}).Draw(t, "thief")
		if ok = held && m.state == shard.StateRunning && thief != agent && !m.approved(thief); ok {
			m.agent, m.epoch = thief, m.epoch+1
		}
		return &Steal{ID: id, From: agent, FromEpoch: epoch, Agent: thief, Node: "n2", FromLoad: 900}, ok
	case 11, 12, 13:
		if m.second {
			return m.handoff(t, id, agent, epoch)
		}
	}
	if k := rapid.IntRange(0, 9).Draw(t, "rare"); k < 4 {
		return m.rare(t, id, by, k)
	}
	return m.person(t, id, by)
}

// rare generates an uncommon command.
func (m *model) rare(t *rapid.T, id shard.TaskID, by string, k int) (c shard.Command, ok bool) {
	switch k {
	case 0:
		m.late = true
		switch {
		case m.ended() || !m.deadline || m.state == shard.StateUnknown || m.state == shard.StateRollingBack:
			return &Timeout{ID: id}, false
		case m.state == shard.StateRunning && m.once:
			m.doubt()
		case m.epoch > 0 && m.rollback && m.wanted:
			m.undo()
		default:
			m.state = shard.StateTimedOut
		}
		return &Timeout{ID: id}, true
	case 1:
		if ok = m.ended(); ok {
			m.erased = true
		}
		return &Erase{ID: id, By: by}, ok
	case 2:
		release := &Release{ID: id, Agent: m.agent, Epoch: m.epoch}
		if ok = m.state == shard.StateRunning; ok {
			switch {
			case !m.wanted:
				m.state = shard.StateReady
			case m.attempts > 0 && m.perhaps():
				m.undo()
			default:
				m.state = shard.StateCancelled
			}
		}
		return release, ok
	}
	m.session()
	m.sagas++
	return &Saga{ID: shard.NewTaskID(1, modelEarly, 1000+uint64(m.sagas)), Fleet: "default", Session: "s", Steps: []shard.TaskID{id}, By: by}, true
}

// session rolls back the session that contains the task.
func (m *model) session() {
	switch {
	case m.stuck || m.state == shard.StateRollingBack:
	case (m.state == shard.StateCompleted || m.state == shard.StateUnknown) && m.rollback && !m.erased:
		m.undo()
	case m.state == shard.StateUnknown || m.state == shard.StateRunning:
		m.wanted = true
	case m.broken() && m.perhaps():
		m.undo()
	case m.ended():
	case m.perhaps():
		m.undo()
	default:
		m.state = shard.StateCancelled
	}
}

// hooks returns a command that finishes the open verify or rollback task, or nil if none is open.
func (m *model) hooks(t *rapid.T, s *Tasks, id shard.TaskID, verify bool) (c shard.Command, ok bool) {
	now, _, _ := s.Task(id)
	if !verify {
		if !m.undoing {
			return nil, false
		}
		m.undoing = false
		if rapid.Bool().Draw(t, "undone") {
			m.state = shard.StateRolledBack
			return &Complete{ID: now.Txn.Rollback, Agent: "u", Epoch: 1}, true
		}
		m.state, m.stuck = shard.StateFailed, true
		return &Fail{ID: now.Txn.Rollback, Agent: "u", Epoch: 1}, true
	}
	says := rapid.SampledFrom([]string{"true", "false", "null", `"partial"`}).Draw(t, "says")
	if !m.child || m.state != shard.StateUnknown {
		return nil, false
	}
	m.child = false
	switch says {
	case "true":
		m.attempts++
		m.done()
	case "false":
		m.notDone()
	case `"partial"`:
		if m.rollback {
			m.undo()
			break
		}
		m.inquire()
	default:
		m.inquire()
	}
	return &Complete{ID: now.Txn.Verify, Agent: "v", Epoch: 1, Result: []byte(says)}, true
}

// person generates an operator command.
func (m *model) person(t *rapid.T, id shard.TaskID, by string) (c shard.Command, ok bool) {
	switch rapid.IntRange(0, 3).Draw(t, "person") {
	case 0:
		as := Resolution(rapid.IntRange(1, 3).Draw(t, "as"))
		ok = m.state == shard.StateUnknown || m.stuck && as != ResolveNotDone
		switch {
		case !ok:
		case as == ResolveCompleted:
			m.stuck = false
			m.done()
		case as == ResolveNotDone:
			m.notDone()
		default:
			m.stuck = false
			m.settle()
			m.state = shard.StateRolledBack
		}
		return &Resolve{ID: id, By: by, As: as, Evidence: "e"}, ok
	case 1:
		switch m.state {
		case shard.StateAwaitingApproval, shard.StateReady:
			m.state, ok = shard.StateCancelled, true
		case shard.StateCancelled:
			ok = true // repeated
		case shard.StateRunning:
			switch ok = true; {
			case m.once:
				m.cancelled = true
				m.doubt()
			case m.wanted && m.perhaps():
				m.undo()
			default:
				m.state = shard.StateCancelled
			}
		}
		if m.second && rapid.Bool().Draw(t, "interrupt") { // the log records the holder
			return &Interrupt{ID: id, By: by, Agent: "w9", Epoch: 1 << 50}, ok
		}
		return &Cancel{ID: id, By: by}, ok
	case 2:
		if ok = (m.state == shard.StateFailed || m.state == shard.StateCancelled || m.state == shard.StateTimedOut) && !m.stuck && !m.erased; ok {
			m.by, m.cancelled, m.wanted, m.attempts = nil, false, false, 0
			m.deadline = m.deadline && !m.late
			m.gate()
		}
		return &Retry{ID: id, By: by}, ok
	}
	switch {
	case m.state == shard.StateRollingBack || m.state == shard.StateRolledBack:
		ok = true // repeated
	case !m.rollback || m.stuck || m.erased:
	case m.state == shard.StateCompleted || m.state == shard.StateUnknown || m.broken():
		m.undo()
		ok = true
	}
	return &Rollback{ID: id, By: by}, ok
}

// TestModel runs random commands against the ledger and the model. A failure is shrunk and reports
// its seed. Use -rapid.checks=60000 to find bugs that need a specific sequence of five commands.
func TestModel(t *testing.T) {
	if f := flag.Lookup("rapid.checks"); f.Value.String() == f.DefValue { // about 0.1 ms per check
		if err := f.Value.Set("10000"); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = f.Value.Set(f.DefValue) }()
	}
	rapid.Check(t, func(t *rapid.T) {
		m := &model{second: rapid.Bool().Draw(t, "format 2"), once: rapid.Bool().Draw(t, "once"), deadline: rapid.Bool().Draw(t, "deadline"), verify: rapid.Bool().Draw(t, "verify"), onUnknown: rapid.Bool().Draw(t, "on-unknown"),
			need: rapid.IntRange(0, 2).Draw(t, "approvers"), retries: rapid.IntRange(0, 2).Draw(t, "retries")}
		m.rollback = !m.verify || !m.once || rapid.Bool().Draw(t, "rollback")
		m.onUnknown = m.onUnknown && m.rollback
		id := shard.NewTaskID(1, 1000, 1)
		spec := testSpec()
		spec.Guarantee, spec.Key, spec.SubmittedBy, spec.Retry = shard.ExactlyOnce, "k", "sue", RetryPolicy{MaxRetries: uint32(m.retries)}
		if !m.once {
			spec.Guarantee = shard.AtLeastOnce
		}
		if m.deadline {
			spec.DeadlineMillis = modelDeadline
		}
		terms := Terms{Approvers: uint32(m.need), OnUnknown: m.onUnknown}
		if m.verify {
			terms.Verify = Hook{Action: "check", Target: "x"}
		}
		if m.rollback {
			terms.Rollback = Hook{Action: "undo", Target: "x"}
		}
		s := NewTasks(1, ledgertest.NewMemCold(), func([]byte) {})
		if err := s.Restore(nil); err != nil {
			t.Fatal(err)
		}
		apply := func(c shard.Command) shard.Outcome {
			at := int64(modelEarly)
			if m.late {
				at = modelLate
			}
			o, _ := s.Apply(shard.At{Index: 1, TimeMillis: at}, c.Append(nil), nil)
			return o
		}
		if m.second {
			apply(&shard.Format{Version: shard.Format2})
		}
		if o := apply(&Declare{ID: id, RequestHash: DeclareHash(&spec, &terms), Spec: spec, Terms: terms}); o.Code != shard.OK {
			t.Fatal(o)
		}
		m.gate()
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			before := m.state
			c, ok := m.step(t, s, id)
			if c == nil {
				continue
			}
			o := apply(c)
			now, _, _ := s.Task(id)
			repeated := o.Replayed && now.State == before && m.state == before
			if (o.Code == shard.OK) != ok && !repeated {
				t.Fatalf("%T %+v in %s: %s, the model says ok=%v", c, c, before, o.Code, ok)
			}
			if now.State != m.state || now.Epoch != m.epoch || now.Txn.Stuck != m.stuck {
				t.Fatalf("%T %+v in %s: now %s at epoch %d stuck=%v, the model says %s at %d stuck=%v", c, c, before, now.State, now.Epoch, now.Txn.Stuck, m.state, m.epoch, m.stuck)
			}
		}
	})
}
