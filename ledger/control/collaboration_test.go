package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// A fleet that floods the cluster with pitfalls evicts its own, least valuable first.
func TestPitfallsAreBounded(t *testing.T) {
	c := NewControl(ledgertest.NewMemCold(), func([]byte) {})
	if err := c.Restore(nil); err != nil {
		t.Fatal(err)
	}
	at := shard.At{Index: 1, TimeMillis: 1000}
	report := func(fleet string, id uint64, agent, text string) {
		at.Index++
		x := PitfallReport{ID: id, Fleet: fleet, Tool: "git", Error: text, Agent: agent}
		if o, _ := c.Apply(at, x.Append(nil), nil); o.Code != shard.OK {
			t.Fatalf("%+v", o)
		}
	}
	c.Apply(at, (&shard.Format{Version: shard.FormatNow}).Append(nil), nil)
	for i := range uint64(100) {
		report("quiet", i, "w1", "it broke")
	}
	report("loud", 0, "w1", "it broke")
	report("loud", 0, "w2", "it broke")
	for _, text := range []string{"it broke", strings.Repeat("x", MaxPitfallText)} {
		for i := range uint64(MaxPitfalls + 100) {
			at.TimeMillis++
			report("loud", i+1, fmt.Sprint(text[:1], i), text)
		}
		if n := len(c.Pitfalls()); n > MaxPitfalls || c.pitfallBytes > maxPitfallBytes {
			t.Errorf("%d pitfalls of %d bytes", n, c.pitfallBytes)
		}
	}
	for i := range uint64(100) {
		if _, ok := c.Pitfall("quiet", i); !ok {
			t.Fatalf("the quiet fleet lost pitfall %d", i)
		}
	}
	if _, ok := c.Pitfall("loud", 0); !ok {
		t.Error("a pitfall with two reports was evicted before those with one")
	}
}

// Election terms keep increasing after a fleet's state is dropped or the cluster is restored.
func TestElectionTermsIncrease(t *testing.T) {
	c := NewControl(ledgertest.NewMemCold(), func([]byte) {})
	if err := c.Restore(nil); err != nil {
		t.Fatal(err)
	}
	at := shard.At{Index: 1, TimeMillis: 1000}
	do := func(x shard.Command) {
		t.Helper()
		at.Index++
		if o, _ := c.Apply(at, x.Append(nil), nil); o.Code != shard.OK {
			t.Fatalf("%T: %+v", x, o)
		}
	}
	do(&shard.Format{Version: shard.FormatNow})
	do(&AgentRegister{ID: "w", Capabilities: []CapabilitySpec{{Action: "a", Target: "b"}}})
	lead := func(fleet string) (term uint64) {
		t.Helper()
		do(&LeaderStand{Fleet: fleet, Agent: "w", Millis: 1000})
		at.TimeMillis += electionMillis
		do(&LeadersDue{})
		for _, l := range c.Leaderships() {
			if l.Fleet == fleet && l.Leader == "w" {
				term = l.Term
			}
		}
		do(&LeaderResign{Fleet: fleet, Agent: "w"})
		return term
	}
	for want := range uint64(5) {
		if got := lead("a"); got != want+1 {
			t.Fatalf("term %d, want %d", got, want+1)
		}
	}
	for i := range MaxLedFleets + 10 {
		lead(fmt.Sprint("b", i))
	}
	if got := lead("a"); got <= 5 {
		t.Errorf("term %d after the fleet was evicted", got)
	}
	do(&shard.ClusterRestored{ClusterID: [16]byte{1}, Name: "n", Shards: 2, Members: []shard.Node{{RaftID: 1, NodeID: "n1"}}, EpochFloor: 1 << 40})
	do(&AgentState{ID: "w", State: AgentHealthy})
	if a, b := lead("a"), lead("new"); a <= 1<<40 || b <= 1<<40 {
		t.Errorf("terms %d and %d after the cluster was restored", a, b)
	}
}
