package task

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// A mailbox rejects messages beyond its total and per-sender limits.
func TestMailboxIsBounded(t *testing.T) {
	s := NewTasks(1, ledgertest.NewMemCold(), func([]byte) {})
	if err := s.Restore(nil); err != nil {
		t.Fatal(err)
	}
	at := shard.At{Index: 1, TimeMillis: 1000}
	do := func(c shard.Command) shard.Outcome {
		at.Index++
		o, _ := s.Apply(at, c.Append(nil), nil)
		return o
	}
	do(&shard.Format{Version: shard.FormatNow})
	took := map[string]int{}
	for i := range 1000 {
		from := fmt.Sprint("w", i%8)
		if i < 100 {
			from = "loud"
		}
		if o := do(&MessageSend{ID: fmt.Sprint(i), To: "ann", From: from, Envelope: []byte("1"), Millis: 1000}); o.Code == shard.OK {
			took[from]++
			took["all"]++
		} else if o.Code != shard.MailboxFull {
			t.Fatalf("%+v", o)
		}
	}
	if took["loud"] != MaxFromOne || took["all"] != MaxMailbox {
		t.Errorf("%v", took)
	}
	at.TimeMillis += 1000 // expired messages free capacity even before a sweep
	if o := do(&MessageSend{ID: "late", To: "ann", From: "loud", Envelope: []byte("1"), Millis: 1000}); o.Code != shard.OK {
		t.Errorf("%+v", o)
	}
	if do(&MessagesDue{}); s.mail.count != 1 || s.mail.bytes != 1 || s.mail.boxes["ann"].unread != 1 {
		t.Errorf("%+v", s.mail)
	}
}

// One fleet can fill neither another fleet's inbox of the same name nor the shard.
func TestFleetsHaveSeparateMailLimits(t *testing.T) {
	s := NewTasks(1, ledgertest.NewMemCold(), func([]byte) {})
	if err := s.Restore(nil); err != nil {
		t.Fatal(err)
	}
	at := shard.At{TimeMillis: 1000}
	do := func(c shard.Command) shard.Outcome {
		at.Index++
		o, _ := s.Apply(at, c.Append(nil), nil)
		return o
	}
	fill := func(fleet string, to func(i int) string) (n int) {
		for do(&MessageSend{ID: fmt.Sprint(n), To: to(n), From: fmt.Sprint("w", n%8), Envelope: []byte("1"), Millis: 1000, Fleet: fleet}).Code == shard.OK {
			n++
		}
		return n
	}
	ann, many := func(int) string { return "ann" }, func(i int) string { return fmt.Sprint("p", i) }
	do(&shard.Format{Version: shard.FormatNow})
	got := []int{fill("web", ann), fill("pay", ann), fill("web", many), fill("ops", many)}
	if want := []int{MaxMailbox, MaxMailbox, maxShardMessages - 2*MaxMailbox, maxShardMessages / smallFleetPart}; !slices.Equal(got, want) {
		t.Errorf("accepted %v, want %v", got, want)
	}
	for i := 0; fill(fmt.Sprint("f", i), many) > 0; i++ {
	}
	if want := maxShardMessages + maxShardMessages/spareMailPart; s.mail.count != want {
		t.Errorf("the shard holds %d messages, want %d", s.mail.count, want)
	}
	for at.TimeMillis += 1000; do(&MessagesDue{}).Code == shard.OK; {
	}
	if s.mail.count+s.mail.bytes+len(s.mail.fleets) != 0 {
		t.Errorf("%d messages, %d bytes and %v are left", s.mail.count, s.mail.bytes, s.mail.fleets)
	}
}
