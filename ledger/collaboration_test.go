package ledger

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A fleet that floods the cluster with pitfalls evicts its own, least valuable first.
func TestPitfallsAreBounded(t *testing.T) {
	c := NewControl(newMemCold(), func([]byte) {})
	if err := c.Restore(nil); err != nil {
		t.Fatal(err)
	}
	at := At{Index: 1, TimeMillis: 1000}
	report := func(fleet string, id uint64, agent, text string) {
		at.Index++
		x := PitfallReport{ID: id, Fleet: fleet, Tool: "git", Error: text, Agent: agent}
		if o, _ := c.Apply(at, x.Append(nil), nil); o.Code != OK {
			t.Fatalf("%+v", o)
		}
	}
	c.Apply(at, (&Format{Version: FormatNow}).Append(nil), nil)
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

// A mailbox rejects messages beyond its total and per-sender limits.
func TestMailboxIsBounded(t *testing.T) {
	s := NewTasks(1, newMemCold(), func([]byte) {})
	if err := s.Restore(nil); err != nil {
		t.Fatal(err)
	}
	at := At{Index: 1, TimeMillis: 1000}
	do := func(c Command) Outcome {
		at.Index++
		o, _ := s.Apply(at, c.Append(nil), nil)
		return o
	}
	do(&Format{Version: FormatNow})
	took := map[string]int{}
	for i := range 1000 {
		from := fmt.Sprint("w", i%8)
		if i < 100 {
			from = "loud"
		}
		if o := do(&MessageSend{ID: fmt.Sprint(i), To: "ann", From: from, Envelope: []byte("1"), Millis: 1000}); o.Code == OK {
			took[from]++
			took["all"]++
		} else if o.Code != MailboxFull {
			t.Fatalf("%+v", o)
		}
	}
	if took["loud"] != MaxFromOne || took["all"] != MaxMailbox {
		t.Errorf("%v", took)
	}
	at.TimeMillis += 1000 // expired messages free capacity even before a sweep
	if o := do(&MessageSend{ID: "late", To: "ann", From: "loud", Envelope: []byte("1"), Millis: 1000}); o.Code != OK {
		t.Errorf("%+v", o)
	}
	if do(&MessagesDue{}); s.mail.count != 1 || s.mail.bytes != 1 || s.mail.boxes["ann"].unread != 1 {
		t.Errorf("%+v", s.mail)
	}
}

// Election terms keep increasing after a fleet's state is dropped or the cluster is restored.
func TestElectionTermsIncrease(t *testing.T) {
	c := NewControl(newMemCold(), func([]byte) {})
	if err := c.Restore(nil); err != nil {
		t.Fatal(err)
	}
	at := At{Index: 1, TimeMillis: 1000}
	do := func(x Command) {
		t.Helper()
		at.Index++
		if o, _ := c.Apply(at, x.Append(nil), nil); o.Code != OK {
			t.Fatalf("%T: %+v", x, o)
		}
	}
	do(&Format{Version: FormatNow})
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
	do(&ClusterRestored{ClusterID: [16]byte{1}, Name: "n", Shards: 2, Members: []Node{{RaftID: 1, NodeID: "n1"}}, EpochFloor: 1 << 40})
	do(&AgentState{ID: "w", State: AgentHealthy})
	if a, b := lead("a"), lead("new"); a <= 1<<40 || b <= 1<<40 {
		t.Errorf("terms %d and %d after the cluster was restored", a, b)
	}
}

// One fleet can fill neither another fleet's inbox of the same name nor the shard.
func TestFleetsHaveSeparateMailLimits(t *testing.T) {
	s := NewTasks(1, newMemCold(), func([]byte) {})
	if err := s.Restore(nil); err != nil {
		t.Fatal(err)
	}
	at := At{TimeMillis: 1000}
	do := func(c Command) Outcome {
		at.Index++
		o, _ := s.Apply(at, c.Append(nil), nil)
		return o
	}
	fill := func(fleet string, to func(i int) string) (n int) {
		for do(&MessageSend{ID: fmt.Sprint(n), To: to(n), From: fmt.Sprint("w", n%8), Envelope: []byte("1"), Millis: 1000, Fleet: fleet}).Code == OK {
			n++
		}
		return n
	}
	ann, many := func(int) string { return "ann" }, func(i int) string { return fmt.Sprint("p", i) }
	do(&Format{Version: FormatNow})
	got := []int{fill("web", ann), fill("pay", ann), fill("web", many), fill("ops", many)}
	if want := []int{MaxMailbox, MaxMailbox, maxShardMessages - 2*MaxMailbox, maxShardMessages / smallFleetPart}; !slices.Equal(got, want) {
		t.Errorf("accepted %v, want %v", got, want)
	}
	for i := 0; fill(fmt.Sprint("f", i), many) > 0; i++ {
	}
	if want := maxShardMessages + maxShardMessages/spareMailPart; s.mail.count != want {
		t.Errorf("the shard holds %d messages, want %d", s.mail.count, want)
	}
	for at.TimeMillis += 1000; do(&MessagesDue{}).Code == OK; {
	}
	if s.mail.count+s.mail.bytes+len(s.mail.fleets) != 0 {
		t.Errorf("%d messages, %d bytes and %v are left", s.mail.count, s.mail.bytes, s.mail.fleets)
	}
}
