package task

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// keyWorld drives one key of shard 1.
type keyWorld struct {
	*stepWorld
	ref   KeyRef
	epoch uint64
}

func newKeyWorld(t *testing.T, seed uint64) *keyWorld {
	w := &keyWorld{stepWorld: newStepWorld(t, seed)}
	s := testSpec()
	w.ref = KeyRef{s.Fleet, s.Action + ":" + s.Target, "user-secret"}
	w.do(&shard.Format{Version: shard.Format5})
	return w
}

func (w *keyWorld) do(c shard.Command) shard.Outcome {
	w.t.Helper()
	return w.want(shard.OK, c)
}

func (w *keyWorld) want(code shard.Code, c shard.Command) shard.Outcome {
	w.t.Helper()
	w.now++
	o := w.apply(1, c)
	if o.Code != code {
		w.t.Fatalf("%T: %+v, want %s", c, o, code)
	}
	return o
}

func (w *keyWorld) equal(what string, got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

func (w *keyWorld) message(value string) *KeySend {
	return &KeySend{KeyRef: w.ref, Name: "m", Value: []byte(value), IdempotencyKey: fmt.Sprint(checksum([]byte(value))),
		Task: submitOf(shard.NewTaskID(1, w.now, w.r.Uint64()), testSpec()).Append(nil)}
}

func (w *keyWorld) send(values ...string) (open shard.TaskID) {
	for _, value := range values {
		open = w.do(w.message(value)).ID
	}
	return open
}

func (w *keyWorld) key() KeyInfo { return must(w.shards[1].Key(w.ref, w.now)) }

func (w *keyWorld) open() Task {
	x, _ := w.task(w.key().Open)
	return x
}

func (w *keyWorld) claim() Claim {
	x := w.open()
	w.epoch = max(w.epoch, x.Epoch) + 1
	return Claim{ID: x.ID, Agent: "w", Epoch: w.epoch}
}

func (w *keyWorld) save(s NewStep) *SaveSteps {
	return &SaveSteps{Claim: w.claim(), Steps: []NewStep{s}}
}

// read returns the nth message of the open run, or "" if the run would have to wait.
func (w *keyWorld) read(n int) string {
	name := fmt.Sprint("m#", n)
	id := w.do(w.save(NewStep{Name: name, Kind: StepSignal})).ID
	return string(must(w.shards[1].Steps(StepQuery{ID: id, Names: []string{name}})).Steps[0].Value)
}

func (w *keyWorld) complete(result string) {
	c := w.claim()
	w.do(&Complete{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Result: []byte(result)})
}

func (w *keyWorld) owner(value string) shard.TaskID {
	id, _, err := w.shards[1].KeyReply(w.ref, w.message(value).MessageID())
	return must(id, err)
}

func (w *keyWorld) evictAll() {
	for _, x := range w.allTasks(1) {
		w.do(&EvictSettled{BeforeMillis: w.now + 1, IDs: []shard.TaskID{x.ID}})
	}
}

func (w *keyWorld) checkNothingLeft() {
	w.t.Helper()
	w.evictAll()
	w.checkpoint(1)
	for row := range w.colds[1].Rows {
		if strings.ContainsAny(row[:1], "ABKMRTVWXz") {
			w.t.Fatalf("row %q is left", row)
		}
	}
	w.equal("stored bytes", w.shards[1].StoredBytes(), "map[]")
}

// work runs a handler that appends up to three messages to the state. Its last wait may lose a race.
func (w *keyWorld) work() {
	state := string(w.open().Spec.Input)
	retried := w.open().Steps.RetriedMillis != 0
	for n := 1; n <= 3; n++ {
		value := w.read(n)
		if value == "" || n == 3 && !retried {
			w.do(&SaveSteps{Claim: w.claim(), Notes: StepNotes{Withdrawn: []string{fmt.Sprint("m#", n)}}})
			break
		}
		state += value + " "
	}
	if w.r.IntN(4) == 0 {
		w.do(&Continue{Claim: w.claim(), Input: []byte(state)})
	} else {
		w.complete(state)
	}
}

// run sends, repeats and handles messages at random. If cancels is set, it also cancels and retries runs.
func (w *keyWorld) run(cancels bool) (sent []string, cancelled []shard.TaskID) {
	for range 300 {
		switch n, open := w.r.IntN(12), w.key().Open; {
		case n < 5 || open.IsZero():
			sent = append(sent, fmt.Sprint(1000+len(sent)))
			w.send(sent[len(sent)-1])
			w.equal("repeated send", w.do(w.message(sent[w.r.IntN(len(sent))])).Replayed, true)
		case n < 8:
			w.work()
		case n == 8:
			w.read(1)
			w.checkpoint(1)
		case n == 9 && cancels:
			w.do(&Cancel{ID: open})
			cancelled = append(cancelled, open)
		case n == 10 && len(cancelled) > 0:
			w.do(&Retry{ID: cancelled[0]})
			cancelled = cancelled[1:]
		}
		if ready := w.shards[1].counts[shard.StateReady]; ready > 1 {
			w.t.Fatalf("%d runs are ready, want at most 1", ready)
		}
	}
	return sent, cancelled
}

func (w *keyWorld) drain() []string {
	for !w.key().Open.IsZero() {
		w.work()
	}
	return strings.Fields(string(w.key().State))
}

func TestKeyHandlesEachMessageOnce(t *testing.T) {
	for seed := range uint64(2 * *seedsFlag) {
		w := newKeyWorld(t, seed)
		cancels := seed%2 == 1
		sent, cancelled := w.run(cancels)
		for _, id := range cancelled {
			w.do(&Retry{ID: id})
		}
		handled := w.drain()
		if cancels { // a retried run comes after later messages
			slices.Sort(handled)
		}
		w.equal(fmt.Sprint("messages of seed ", seed), handled, sent)
		w.replay()
		w.evictAll()
		w.equal("messages in the state after retention", len(w.drain()), len(sent))
		w.do(&KeyDelete{KeyRef: w.ref})
		w.checkNothingLeft()
	}
}

func TestKeyQueuesARetriedRun(t *testing.T) {
	w := newKeyWorld(t, 1)
	first := w.send("1", "2")
	w.do(&Fail{ID: first, Agent: "w", Epoch: 1, Error: "down", Result: []byte("9")})
	w.equal("owner of the oldest message", w.owner("1"), first)
	w.equal("state after a failure", w.key().StateBytes, 0)
	w.equal("retried run", w.do(&Retry{ID: first}).State, shard.StateSubmitted)
	w.want(shard.NotDue, &Due{first})
	w.want(shard.BadState, &Complete{ID: first, Agent: "w", Epoch: 2})
	w.do(&Cancel{ID: first})
	w.equal("queued runs", w.key().Queued, 0)
	w.do(&Retry{ID: first})
	w.want(shard.BadState, &KeyDelete{KeyRef: w.ref})
	large := strings.Repeat("7", 2*StoredPayloadBytes)
	w.complete(large)
	w.equal("input of the retried run", string(w.open().Spec.Input), large)
	w.equal("its message", w.read(1), "1")

	fork := w.do(&Fork{Source: first, Task: w.message("").Task}).ID
	w.do(&Complete{ID: fork, Agent: "w", Epoch: 99, Result: []byte("8")})
	w.equal("state after a fork", string(w.key().State), large)
	w.complete("null")
	w.checkNothingLeft()
}

func TestKeyWakesItsRunUnlessTheMessageNeedsApproval(t *testing.T) {
	w := newKeyWorld(t, 1)
	w.send("1")
	w.read(1)
	w.read(2)
	w.do(&Suspend{w.claim(), []string{"m#2"}, 1})
	w.send("2")
	w.equal("run after a message", w.open().State, shard.StateReady)
	held := w.message("3")
	held.Task = (&Declare{ID: shard.NewTaskID(1, w.now, 1), Spec: testSpec(), Terms: Terms{Approvers: 1}}).Append(nil)
	w.do(held)
	w.send("4")
	w.equal("third message", w.read(3), "")
	w.complete("1")
	w.equal("next run", w.open().State, shard.StateAwaitingApproval)
	w.do(&Cancel{ID: w.key().Open})
	w.equal("message after the rejected one", w.read(1), "4")
}

func TestKeyKeepsTheControlsOfAMessage(t *testing.T) {
	for name, terms := range map[string]Terms{"class": {Classification: "pii"}, "gate": {Gate: []byte("{}")}, "none": {}} {
		w := newKeyWorld(t, 1)
		w.send("1")
		w.read(1)
		m, s := w.message("2"), testSpec()
		s.SubmittedBy = "mallory"
		m.Task = (&Declare{ID: shard.NewTaskID(1, w.now, 1), Spec: s, Terms: terms}).Append(nil)
		w.do(m)
		w.do(w.save(NewStep{Name: "m#2", Kind: StepSignal, Relative: true})) // with a timeout of 0
		w.equal(name+": the message has joined", w.key().Unread == 0, name == "none")
		w.equal(name+": its sender is a requester", slices.Contains(shard.DecodeProvenance(w.open().Spec.Provenance).Requesters, "mallory"), name == "none")
		w.replay()
	}
}

func TestKeyBoundsTheReceiptsOfAnEndlessRun(t *testing.T) {
	if testing.Short() {
		t.Skip("applies a long history")
	}
	w := newKeyWorld(t, 1)
	for n := range runReceipts + 2 {
		w.send(fmt.Sprint(n))
		w.read(1)
		w.do(&Continue{Claim: w.claim()})
	}
	w.equal("owner of a forgotten message", w.owner("1"), shard.TaskID{})
	w.equal("owner of the next one", w.owner("2"), w.key().Open)
	w.complete("null")
	w.checkNothingLeft()
}

func TestKeyStaysWithARunUntilItIsUndone(t *testing.T) {
	w := newKeyWorld(t, 1)
	first := w.send("1", "2")
	w.read(1)
	w.do(w.save(NewStep{Name: "a" + undoSuffix, Kind: StepUndo, Value: w.message("").Task}))
	w.do(&Cancel{ID: first})
	w.equal("open run", w.open().State, shard.StateRollingBack)
	w.do(&Complete{ID: w.open().Txn.Rollback, Agent: "w", Epoch: 1})
	w.do(&Retry{ID: first})
	w.equal("messages", w.drain(), "[2 1]")
}

func TestKeyLimits(t *testing.T) {
	w := newKeyWorld(t, 1)
	var cancelled []shard.TaskID
	for n := range MaxQueuedRuns + 1 {
		cancelled = append(cancelled, w.do(&Cancel{ID: w.send(fmt.Sprint(-n - 1))}).ID)
	}
	for n := range MaxKeyMessages {
		w.send(fmt.Sprint(n))
	}
	w.want(shard.MailboxFull, w.message("999"))
	w.send("0")
	for _, id := range cancelled[1:] {
		w.do(&Retry{ID: id})
	}
	w.want(shard.MailboxFull, &Retry{ID: cancelled[0]})
	other := w.message("0")
	other.Name = "other"
	w.want(shard.KeyReused, other)
	other.Task = nil
	w.want(shard.Invalid, other)

	w.ref.Key = "large"
	large := strings.Repeat("1", MaxStepValueBytes)
	w.want(shard.StepTooLarge, w.message(large+"1"))
	for n := 1; n < MaxKeyMailboxBytes/MaxStepValueBytes; n++ {
		w.send(large[n:])
	}
	w.want(shard.MailboxFull, w.message(large))
}

func TestKeyValuesAndLifetime(t *testing.T) {
	w := newKeyWorld(t, 1)
	publish := func(name, value string) shard.Command {
		return w.save(NewStep{Name: name, Kind: StepValue, Value: []byte(value), Publish: true})
	}
	m := w.message("1")
	m.StateTTLMillis = 1000
	id := w.do(m).ID
	w.do(publish("p1", `{"a":1,"b":1}`))
	w.do(publish("p2", `{"a":2}`))
	w.do(publish("p1", `{"a":1,"b":1}`))
	w.want(shard.Invalid, publish("p3", `1`))
	w.want(shard.StepTooLarge, publish("p3", `{"c":`+strings.Repeat("1", MaxPublishedBytes)+`}`))
	w.do(&Continue{Claim: w.claim()})
	values, _, err := w.shards[1].Values(id)
	w.equal("values of the task", string(must(values, err).JSON), `{"a":2,"b":1}`)
	w.complete("1")
	w.evictAll()
	values, _, err = w.shards[1].KeyValues(w.ref, w.now)
	w.equal("values of the key", string(must(values, err).JSON), `{"a":2,"b":1}`)
	w.equal("early expiry changes nothing", w.do(&KeysDue{[]KeyHash{w.ref.Hash()}}).Replayed, true)

	w.now += 1000
	w.equal("expired key is found", w.key().Found, false)
	w.do(m)
	w.equal("input after the lifetime", string(w.open().Spec.Input), "")
	w.complete("2")
	w.now += 1000
	w.do(&KeysDue{must(w.shards[1].DueKeys(w.now))})
	w.checkNothingLeft()
}

func TestKeyErasureAndPruningKeepDeduplication(t *testing.T) {
	w := newKeyWorld(t, 1)
	pruned := w.send(`"secret 1"`, `"secret 2"`)
	w.complete(`"secret"`)
	w.complete(`"secret"`)
	w.do(&Prune{BeforeMillis: w.now + 1, Effects: []EvictedEffect{{ID: pruned}}})
	w.want(shard.BadState, &KeyDelete{KeyRef: w.ref, AsOf: w.key().Revision - 1})
	w.do(&KeyDelete{KeyRef: w.ref, Erase: true})
	runs, _, err := w.shards[1].KeyRuns(w.ref, KeyMessageID{})
	for _, id := range must(runs, err) {
		w.do(&Erase{ID: id})
	}
	w.equal("open run after repeated sends", w.send(`"secret 2"`, `"secret 1"`), pruned)
	w.checkpoint(1)
	for row, value := range w.colds[1].Rows {
		if bytes.Contains(value, []byte("secret")) {
			t.Errorf("row %q still has the text: %q", row, value)
		}
	}
	w.do(&ExpireTombstones{w.now, []shard.TaskID{pruned}})
	w.checkNothingLeft()
}

func TestKeyMovesOnlyWhenNothingOfItIsLeft(t *testing.T) {
	w := newKeyWorld(t, 1)
	grown := shard.Generations{1, 2}
	for grown.NextOwner(1, new(w.ref.Hash())) == 1 {
		w.ref.Key += "x"
	}
	w.send("1")
	w.do(&Fence{Generations: grown})
	w.complete("null")
	w.send("2")
	w.complete("null")
	w.checkNothingLeft()
	w.want(shard.Moved, w.message("3"))
	w.equal("moved", w.key().Moved, true)
}

func TestKeyVerifiesTheEffectsOfMessagesFromBeforeARestore(t *testing.T) {
	w := newKeyWorld(t, 1)
	w.send("1", "2")
	w.shards[1].noteLoss(shard.Loss{ToMillis: w.now})
	w.send("3")
	for _, inDoubt := range []bool{true, true, false} {
		_, e := w.shards[1].find(w.key().Open)
		w.equal("run is in doubt", w.shards[1].inLostHistory(e), inDoubt)
		w.complete("1")
	}
}

func TestKeySurvivesTheLossOfAnyRow(t *testing.T) {
	for lost := 0; ; lost++ {
		w := newKeyWorld(t, 1)
		w.send("1", "2", "3", "4")
		w.complete("1 ")
		w.read(1)
		s, cold := w.shards[1], w.colds[1]
		w.checkpoint(1)
		if lost == len(cold.Keys) {
			return
		}
		row := cold.Keys[lost]
		cold.Write(nil, [][]byte{[]byte(row)})
		fix := loadRepaired(t, s, cold, s.appendMeta(nil))
		w.do(&KeysDue{must(s.DueKeys(w.now))})
		if len(fix.IncompleteKeys) > 0 && row[0] != prefixKeyState && row[0] != prefixKeyMessage {
			t.Errorf("without row %q the key is reported as incomplete", row)
		}
		if len(fix.IncompleteKeys) == 0 {
			w.equal(fmt.Sprintf("messages without row %q", row), w.drain(), "[1 2 3 4]")
		}
		w.send("1", "2", "3", "4")
		w.equal(fmt.Sprintf("messages without row %q, sent again", row), slices.Sorted(slices.Values(w.drain())), "[1 2 3 4]")
	}
}

func TestKeysAreListedFromDiskAndMemory(t *testing.T) {
	w := newKeyWorld(t, 1)
	const keys = keyPageRows + 100
	for n := range keys {
		w.ref.Key = fmt.Sprint(n)
		w.send("1")
		if n == keys-50 {
			w.checkpoint(1)
		}
	}
	for fleet, want := range map[string]int{w.ref.Fleet: keys, "other": 0} {
		page, next, err := w.shards[1].Keys(fleet, "", KeyHash{}, 300, w.now)
		listed := len(must(page, err))
		for next != (KeyHash{}) {
			page, next, err = w.shards[1].Keys(fleet, "", next, 300, w.now)
			listed += len(must(page, err))
		}
		w.equal("keys of "+fleet, listed, want)
	}
}

// BenchmarkIdleKeys reports the memory that a key keeps after its run. The checkpoint's rows are discarded.
func BenchmarkIdleKeys(b *testing.B) {
	s := NewTasks(1, ledgertest.NewMemCold(), func([]byte) {})
	apply := func(c shard.Command) {
		if o, _ := s.Apply(shard.At{Index: s.index + 1, TimeMillis: s.now + 1}, c.Append(nil), nil); o.Code != shard.OK {
			b.Fatalf("%T: %+v", c, o)
		}
	}
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	apply(&shard.Format{Version: shard.Format5})
	before := heap()
	spec := testSpec()
	for n := range b.N {
		id := shard.NewTaskID(1, s.now, uint64(n))
		apply(&KeySend{KeyRef: KeyRef{spec.Fleet, spec.Action + ":" + spec.Target, fmt.Sprint(n)}, Name: "m", Value: []byte("1"),
			IdempotencyKey: "k", Task: submitOf(id, spec).Append(nil)})
		apply(&Complete{ID: id, Agent: "w", Epoch: 1, Result: []byte("1")})
		if n%1000 == 0 || n == b.N-1 {
			s.Freeze()
			s.Thaw()
		}
	}
	b.ReportMetric((heap()-before)/float64(b.N), "B/key")
	runtime.KeepAlive(s)
}

func TestKeyLifetimeExcludesAClockStep(t *testing.T) {
	w := newKeyWorld(t, 1)
	for _, value := range []string{"1", "2"} {
		m := w.message(value)
		m.StateTTLMillis = 1000
		w.do(m)
		w.complete(value)
		expires := w.key().ExpiresMillis
		w.do(&ClockStepSince{ToMillis: w.now + 5001})
		w.now += 5000
		s := w.shards[1]
		w.checkpoint(1)
		loadRepaired(t, s, w.colds[1], s.appendMeta(nil))
		w.do(&KeysDue{[]KeyHash{w.ref.Hash()}})
		w.equal("state after the step", string(w.key().State), value)
		w.equal("its expiry", w.key().ExpiresMillis, expires+5000)
		w.equal("due keys", len(must(s.DueKeys(w.now))), 0)
		listed, _, err := s.Keys("", "", KeyHash{}, 0, w.now)
		w.equal("listed keys", len(must(listed, err)), 1)
		w.now += 1000
		w.equal("the sweep finds nothing", w.do(&KeysDue{must(s.DueKeys(w.now))}).Replayed, false)
	}
}

func TestKeyPassesDataClassesOnWithItsState(t *testing.T) {
	w := newKeyWorld(t, 1)
	classes := func() []string { return new(w.open().Spec).InheritedClasses() }
	retried := w.do(&Cancel{ID: w.send("1")}).ID
	m := w.message("2")
	m.Task = (&Declare{ID: shard.NewTaskID(1, w.now, 1), Spec: testSpec(), Terms: Terms{Classification: "pii", Salt: [16]byte{1}}}).Append(nil)
	w.do(m)
	w.complete("2")
	w.send("3")
	w.equal("classes of the next run", classes(), "[pii]")
	w.equal("its own class", w.open().Txn.Terms.Classification, "pii")
	w.equal("it has a salt", w.open().Txn.Terms.Salt != [16]byte{}, true)
	w.do(&Retry{ID: retried})
	w.complete("3")
	w.equal("classes of a retried run", classes(), "[pii]")
	w.complete("null")
	w.send("4")
	w.equal("classes without a state", classes(), "[]")
	w.replay()
}
