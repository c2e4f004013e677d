package lease

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// TestTableScript runs the golden scripts in testdata/table against the lease table.
func TestTableScript(t *testing.T) {
	datadriven.Walk(t, "testdata/table", func(t *testing.T, path string) {
		s := &tableScript{handles: map[ledger.TaskID]sched.Handle{}}
		s.table = NewTable(1, func(list []Ready) {
			for _, r := range list {
				i := uint32(r.Handle)
				id := s.table.mu.slots[i].brief.ID
				s.handles[id] = r.Handle
				fmt.Fprintf(&s.out, "push %s %s band %d\n", name(id), r.Capability, r.Band)
			}
		})
		datadriven.RunTest(t, path, s.run)
	})
}

type tableScript struct {
	table   *Table
	handles map[ledger.TaskID]sched.Handle
	now     int64
	out     strings.Builder
}

const scriptStart = 1_700_000_000_000

func taskNamed(s string) ledger.TaskID { return ledger.NewTaskID(1, scriptStart, uint64(s[0])) }
func name(id ledger.TaskID) string     { return string(rune(id[15])) }

var verdictNames = map[ClaimVerdict]string{ClaimValid: "holds", ClaimStale: "stale", claimUnknown: "unknown", ClaimNotLeader: "not leader"}

// scriptArgs are a script line's arguments; times are milliseconds after the
// script's start.
type scriptArgs struct {
	task, agent, state       string
	epoch, term              uint64
	now, notBefore, deadline int64
	ended, lease             int64
	id                       ledger.TaskID
	brief                    ledger.Brief
}

func parseScriptArgs(t *testing.T, d *datadriven.TestData) (a scriptArgs) {
	a.lease = 60_000
	for _, arg := range d.CmdArgs {
		for key, to := range map[string]any{"task": &a.task, "agent": &a.agent, "state": &a.state, "epoch": &a.epoch, "term": &a.term,
			"now": &a.now, "notbefore": &a.notBefore, "deadline": &a.deadline, "ended": &a.ended, "lease": &a.lease} {
			if arg.Key == key {
				arg.Scan(t, 0, to)
			}
		}
	}
	a.brief = ledger.Brief{Fleet: "f", Capability: "do:it", Priority: ledger.PriorityNormal, LeaseMillis: a.lease, Epoch: uint64(a.ended)}
	if a.task != "" {
		a.id = taskNamed(a.task)
		a.brief.ID = a.id
	}
	if a.notBefore > 0 {
		a.brief.NotBeforeMillis = scriptStart + a.notBefore
	}
	if a.deadline > 0 {
		a.brief.CreatedMillis, a.brief.DeadlineMillis = scriptStart, scriptStart+a.deadline
	}
	return a
}

func (s *tableScript) run(t *testing.T, d *datadriven.TestData) string {
	s.out.Reset()
	defer func() {
		if err := s.table.checkHands(); err != nil {
			d.Fatalf(t, "%v", err)
		}
	}()
	a := parseScriptArgs(t, d)
	if a.now > 0 {
		s.now = a.now
	}
	at, id, agent, epoch, brief := scriptStart+s.now, a.id, a.agent, a.epoch, a.brief
	switch d.Cmd {
	case "lead":
		s.table.Lead(a.term, func(fn func(ledger.Brief) bool) {
			if brief.State = ledger.StateReady; a.task != "" {
				fn(brief)
			}
		})
	case "follow":
		s.table.Follow()
	case "open", "late":
		var reports []Report
		if a.task != "" {
			reports = append(reports, Report{ID: id, Agent: agent, Node: 9, Epoch: epoch})
		}
		map[string]func(uint64, []Report, int64){"open": s.table.Open, "late": s.table.RestoreLate}[d.Cmd](a.term, reports, at)
	case "event":
		var err error
		if brief.State, err = ledger.ParseState(a.state); err != nil {
			t.Fatal(err)
		}
		s.table.Applied([]ledger.Event{{Brief: brief}})
	case "lease":
		for _, g := range s.table.LeaseTo([]sched.Handle{s.handles[id]}, agent, 9, at, nil) {
			fmt.Fprintf(&s.out, "granted %s epoch %s attempt %d\n", name(g.ID), epochText(g.Epoch), g.Attempt)
		}
	case "renew":
		h, v := s.table.Renew(&RenewRequest{ID: id, Agent: agent, Node: 9, Epoch: epoch}, at)
		fmt.Fprintf(&s.out, "%s", verdictNames[v])
		if v == ClaimValid {
			fmt.Fprintf(&s.out, " until %d", h.Expires-scriptStart)
		}
		s.out.WriteByte('\n')
	case "settle":
		_, _, _, v := s.table.AdmitSettlement(id, agent, epoch, at)
		fmt.Fprintln(&s.out, verdictNames[v])
	case "confirm":
		s.table.Confirm(id, epoch)
	case "giveback":
		if _, done := s.table.GiveBack(id, epoch); !done {
			fmt.Fprintln(&s.out, "not done")
		}
	case "due":
		cmds, asks := s.table.Due(at)
		s.commands(cmds)
		for _, u := range asks {
			fmt.Fprintf(&s.out, "ask node %d about %s epoch %s\n", u.Node, name(u.ID), epochText(u.Epoch))
		}
	case "lost":
		s.commands(s.table.Lost(agent))
	default:
		t.Fatalf("unknown command %s", d.Cmd)
	}
	if s.out.Len() == 0 {
		return "nothing\n"
	}
	return s.out.String()
}

func epochText(e uint64) string {
	return fmt.Sprintf("%d (term %d, %d)", e, e>>EpochTermShift, e&(1<<EpochTermShift-1))
}

func (s *tableScript) commands(cmds []ledger.Command) {
	for _, c := range cmds {
		switch c := c.(type) {
		case *ledger.Expire:
			fmt.Fprintf(&s.out, "propose expire %s of %s epoch %d: %s\n", name(c.ID), c.Agent, c.Epoch, c.Reason)
		case *ledger.Due:
			fmt.Fprintf(&s.out, "propose due %s\n", name(c.ID))
		case *ledger.Timeout:
			fmt.Fprintf(&s.out, "propose timeout %s\n", name(c.ID))
		}
	}
}
