package ledger

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
)

// TestPlainRecords checks that directly encoded records match those encoded from a Record.
func TestPlainRecords(t *testing.T) {
	r := testseed.Rand(3, 4)
	var got []byte
	s := NewTasks(7, newMemCold(), func(b []byte) { got = bytes.Clone(b) })
	s.journal.restore(formats{recordVersion2, Format1}, NewChain(7))
	text := func() string {
		return []string{"", "a", "agent-17", string(bytes.Repeat([]byte("n"), maxNameBytes))}[r.IntN(4)]
	}
	number := func() int64 { return []int64{0, 1, 1_790_000_000_000, 1<<62 + r.Int64N(9)}[r.IntN(4)] }
	for range 2000 {
		s.now, s.index = number(), uint64(number())
		e := &entry{id: NewTaskID(7, number(), r.Uint64()), guarantee: Guarantee(1 + r.IntN(2)), state: StateCompleted, attempts: uint32(r.IntN(300)),
			class: s.names.class([]byte([]string{"default", "f"}[r.IntN(2)]), []byte("vet"), []byte("go"))}
		if r.IntN(2) == 0 {
			e.request[r.IntN(32)] = 9
		}
		by := text()
		want := Record{Shard: 7, Index: s.index, TimeMillis: s.now, Task: e.id, Guarantee: e.guarantee, To: e.state,
			Fleet: e.class.fleet, Capability: e.class.capability}
		submit, complete := want, want
		submit.Verb, submit.Actor, submit.RequestDigest = VerbSubmit, by, e.request
		s.recordSubmit(e, &specView{by: []byte(by)})
		if submit.Seq = s.journal.head.Seq; !bytes.Equal(got, submit.Append(nil)) {
			t.Fatalf("%x\nwant %x", got, submit.Append(nil))
		}
		c := Complete{ID: e.id, Agent: "agent", Epoch: uint64(number()), AssignedMillis: number(), StartedMillis: -number(),
			StolenFrom: text() + text(), Node: text(), Result: []byte(text())}
		complete.Verb, complete.From, complete.Epoch, complete.Attempt = VerbComplete, StateReady, c.Epoch, e.attempts
		complete.Agent, complete.Actor, complete.StolenFrom = c.Agent, c.Node, c.StolenFrom
		complete.AssignedMillis, complete.StartedMillis, complete.ResultDigest = c.AssignedMillis, c.StartedMillis, digest(c.Result)
		s.recordComplete(e, StateReady, &c)
		complete.Seq = s.journal.head.Seq
		if complete.bound(); !bytes.Equal(got, complete.Append(nil)) {
			t.Fatalf("%x\nwant %x", got, complete.Append(nil))
		}
	}
}
