package task

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// TestPlainRecords checks that directly encoded records match those encoded from a Record.
func TestPlainRecords(t *testing.T) {
	r := testseed.Rand(3, 4)
	var got []byte
	s := NewTasks(7, ledgertest.NewMemCold(), func(b []byte) { got = bytes.Clone(b) })
	s.journal.Restore(journal.Formats{Records: wire.RecordVersion2, Rules: shard.Format1}, shard.NewChain(7))
	text := func() string {
		return []string{"", "a", "agent-17", string(bytes.Repeat([]byte("n"), wire.MaxNameBytes))}[r.IntN(4)]
	}
	number := func() int64 { return []int64{0, 1, 1_790_000_000_000, 1<<62 + r.Int64N(9)}[r.IntN(4)] }
	for range 2000 {
		s.now, s.index = number(), uint64(number())
		e := &entry{id: shard.NewTaskID(7, number(), r.Uint64()), guarantee: shard.Guarantee(1 + r.IntN(2)), state: shard.StateCompleted, attempts: uint32(r.IntN(300)),
			class: s.names.class([]byte([]string{"default", "f"}[r.IntN(2)]), []byte("vet"), []byte("go"))}
		if r.IntN(2) == 0 {
			e.request[r.IntN(32)] = 9
		}
		by := text()
		want := shard.Record{Shard: 7, Index: s.index, TimeMillis: s.now, Task: e.id, Guarantee: e.guarantee, To: e.state,
			Fleet: e.class.fleet, Capability: e.class.capability}
		submit, complete := want, want
		submit.Verb, submit.Actor, submit.RequestDigest = shard.VerbSubmit, by, e.request
		s.recordSubmit(e, &specView{by: []byte(by)})
		if submit.Seq = s.journal.Head.Seq; !bytes.Equal(got, submit.Append(nil)) {
			t.Fatalf("%x\nwant %x", got, submit.Append(nil))
		}
		c := Complete{ID: e.id, Agent: "agent", Epoch: uint64(number()), AssignedMillis: number(), StartedMillis: -number(),
			StolenFrom: text() + text(), Node: text(), Result: []byte(text())}
		complete.Verb, complete.From, complete.Epoch, complete.Attempt = shard.VerbComplete, shard.StateReady, c.Epoch, e.attempts
		complete.Agent, complete.Actor, complete.StolenFrom = c.Agent, c.Node, c.StolenFrom
		complete.AssignedMillis, complete.StartedMillis, complete.ResultDigest = c.AssignedMillis, c.StartedMillis, wire.Digest(c.Result)
		s.recordComplete(e, shard.StateReady, &c)
		complete.Seq = s.journal.Head.Seq
		if journal.BoundRecord(&complete); !bytes.Equal(got, complete.Append(nil)) {
			t.Fatalf("%x\nwant %x", got, complete.Append(nil))
		}
	}
}
