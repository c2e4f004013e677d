package streams

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var testTask = ledger.TaskID{1}

// reader applies events as a client does, and keeps only the last event's ID.
type reader struct {
	t      *testing.T
	id     string
	texts  map[string]string
	resets int
}

// read receives at most limit events that follow the reader's ID, and returns how many there were.
func (r *reader) read(v view, limit int) int {
	c, ok := parseCursor(testTask, r.id)
	if !ok {
		r.t.Fatalf("cannot parse %q", r.id)
	}
	for len(v.steps) > 0 && v.steps[0].Seq <= c.seq {
		v.steps = v.steps[1:]
	}
	b := batch{cursor: c}
	b.advance(&v)
	for _, e := range b.events[:min(limit, len(b.events))] {
		var data api.StreamText
		if err := json.Unmarshal(e.Data, &data); err != nil {
			r.t.Fatal(err)
		}
		if r.id = e.ID; e.Type == api.StreamEventReset {
			r.texts[data.Step], r.resets = "", r.resets+1
		} else if e.Type == api.StreamEventText {
			r.texts[data.Step] += data.Text
		}
	}
	return len(b.events)
}

func (r *reader) readAll(v view) {
	for r.read(v, math.MaxInt) > 0 {
		continue
	}
}

func newReader(t *testing.T) *reader { return &reader{t: t, texts: map[string]string{}} }

func saved(seq int, name, value string) api.Step {
	b, _ := json.Marshal(value)
	return api.Step{Seq: uint64(seq), Name: name, State: api.StepDone, Streamed: true, Value: b}
}

// Three steps stream at once and run again at random, while replicas miss pieces and lose their buffers. A reader
// that changes replicas in the middle of any batch has a prefix of some run at all times, and the values in the end.
func TestReaderSurvivesAnyFault(t *testing.T) {
	for seed := range uint64(40) {
		rng := testseed.Rand(seed, 0)
		replicas := []*buffers{newBuffers(0, time.Now), newBuffers(0, time.Now)}
		r, runs := newReader(t), map[string][]string{"a": {""}, "b": {""}, "c": {""}}
		var done []api.Step
		finished := map[string]bool{}
		for len(done) < len(runs) {
			name := string(rune('a' + rng.IntN(3)))
			n := len(runs[name]) - 1
			switch x := rng.IntN(60); {
			case finished[name]:
			case x == 0:
				done, finished[name] = append(done, saved(len(done)+1, name, runs[name][n])), true
			case x < 4:
				runs[name] = append(runs[name], "")
			case x < 8:
				replicas[rng.IntN(2)].forget(testTask)
			default:
				runs[name][n] += strings.Repeat([]string{"x", "é", "\n\n", "🙂", "語"}[rng.IntN(5)], 1+rng.IntN(20)/19*7000)
				if _, err := replicas[rng.IntN(2)].add(testTask, &piece{Step: name, Of: run{1, n}, Text: []byte(runs[name][n])}, true); err != nil {
					t.Fatal(err)
				}
			}
			v := view{steps: done, seq: uint64(len(done)), texts: replicas[rng.IntN(2)].texts(testTask)}
			for i := range v.texts {
				v.texts[i].finished = finished[v.texts[i].step]
			}
			r.read(v, rng.IntN(3))
			prefix := false
			for _, text := range runs[name] {
				prefix = prefix || strings.HasPrefix(text, r.texts[name])
			}
			if !prefix {
				t.Fatalf("seed %d: the reader's text of %s is from no run", seed, name)
			}
		}
		r.readAll(view{steps: done, seq: 3})
		for name, all := range runs {
			if r.texts[name] != all[len(all)-1] {
				t.Fatalf("seed %d: the reader has %d bytes of %s, want %d", seed, len(r.texts[name]), name, len(all[len(all)-1]))
			}
		}
	}
}

func TestWhenReadersGetAReset(t *testing.T) {
	live := func(epoch uint64, s string, finished bool) []text {
		return []text{{step: "a", key: keyOf("a"), run: run{Epoch: epoch}, bytes: []byte(s), sum: extend(0, []byte(s)), finished: finished}}
	}
	unmarked := func(value string) []api.Step {
		return []api.Step{{Seq: 1, Name: "a", State: api.StepDone, Value: []byte(value)}}
	}
	for name, x := range map[string]struct {
		next   view
		want   string
		resets int
	}{
		"more text":                    {view{texts: live(2, "one two", false)}, "one two", 0},
		"a replica that lags":          {view{texts: live(2, "on", false)}, "one", 0},
		"a replica with an older run":  {view{texts: live(1, "other text", false)}, "one", 0},
		"a new run with the same text": {view{texts: live(3, "one two", false)}, "one two", 1},
		"a new run without text":       {view{texts: live(3, "", false)}, "", 1},
		"the value continues":          {view{steps: []api.Step{saved(1, "a", "one two")}}, "one two", 0},
		"the value differs":            {view{steps: []api.Step{saved(1, "a", "uno dos")}}, "uno dos", 1},
		"the value is empty":           {view{steps: []api.Step{saved(1, "a", "")}}, "", 1},
		"the value of a missed run":    {view{steps: []api.Step{saved(1, "a", "one two")}, texts: live(3, "", true)}, "one two", 1},
		"an unmarked value continues":  {view{steps: unmarked(`"one two"`)}, "one two", 0},
		"another kind of value":        {view{steps: unmarked(`{}`), texts: live(2, "one two", true)}, "one two", 0},
		"a failure":                    {view{steps: []api.Step{{Seq: 1, Name: "a", State: api.StepFailed}}}, "", 1},
	} {
		r := newReader(t)
		r.readAll(view{texts: live(2, "one", false)})
		if r.readAll(x.next); r.texts["a"] != x.want || r.resets != x.resets {
			t.Errorf("%s: %q after %d resets, want %q after %d", name, r.texts["a"], r.resets, x.want, x.resets)
		}
	}
}

// A cursor that has to forget abandoned steps stays short, and still leads to a reset if one of them runs again.
func TestCursorIsBounded(t *testing.T) {
	r := newReader(t)
	send := func(step string, epoch uint64) {
		r.readAll(view{texts: []text{{step: step, key: keyOf(step), run: run{epoch << 40, maxRun}, bytes: []byte("x"), sum: extend(0, []byte("x"))}}})
	}
	for i := range 3 * maxMarks {
		send(fmt.Sprint(i), uint64(i+1))
	}
	if send("0", 1000); r.texts["0"] != "x" || len(r.id) > 5<<10 {
		t.Errorf("text %q, an ID of %d bytes", r.texts["0"], len(r.id))
	}
}

func TestBuffersAreBounded(t *testing.T) {
	now := time.Now()
	b := newBuffers(1, func() time.Time { return now })
	whole := make([]byte, api.MaxStepValueBytes)
	for i := range 5 {
		if next, err := b.add(ledger.TaskID{byte(i)}, &piece{Step: "a", Text: whole}, true); err != nil || next != len(whole) || b.mu.bytes > b.limit {
			t.Fatalf("next %d, %d bytes, %v", next, b.mu.bytes, err)
		}
	}
	if _, err := b.add(ledger.TaskID{4}, &piece{Step: "a", Offset: atEnd, Text: []byte("x")}, true); !errors.Is(err, errTooLong) {
		t.Errorf("one byte too many: %v", err)
	}
	if next, _ := b.add(ledger.TaskID{0}, &piece{Step: "a", Offset: 5}, true); next != 0 {
		t.Errorf("an evicted text continues at %d", next)
	}
	for i := range 1000 {
		if _, err := b.add(testTask, &piece{Step: fmt.Sprint(i), Of: run{Epoch: uint64(i)}}, true); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(b.texts(testTask)); n != api.MaxOpenStreams+maxKept {
		t.Errorf("a task has %d texts", n)
	}
	now = now.Add(bufferAge)
	if b.expire(); b.mu.bytes != 0 || len(b.mu.of) != 0 {
		t.Errorf("%d bytes of %d tasks remain", b.mu.bytes, len(b.mu.of))
	}
}

func TestRetryRejectsOnlyEarlierText(t *testing.T) {
	now := time.Now()
	b := newBuffers(0, func() time.Time { return now })
	add := func(index uint64) error {
		_, err := b.add(testTask, &piece{Step: fmt.Sprint(index), Text: []byte("x"), Index: index}, false)
		return err
	}
	if b.forgetRetried(testTask, 5); len(b.mu.retried) != 0 {
		t.Error("a task without text has a tombstone")
	}
	if err := add(6); err != nil {
		t.Fatal(err)
	}
	b.forgetRetried(testTask, 10)
	for index, want := range map[uint64]error{0: nil, 9: errSuperseded, 10: nil} {
		if err := add(index); !errors.Is(err, want) {
			t.Errorf("index %d: %v, want %v", index, err, want)
		}
	}
	now = now.Add(bufferAge)
	if b.expire(); len(b.mu.retried) != 0 {
		t.Error("the tombstone remains")
	}
}

func TestForwardedTwice(t *testing.T) {
	b := newBuffers(0, time.Now)
	for i, nonce := range []uint64{7, 7, 8} {
		if next, err := b.add(testTask, &piece{Step: "a", Offset: atEnd, Nonce: nonce, Text: []byte("x")}, true); err != nil || next != max(i, 1) {
			t.Errorf("request %d: next %d, %v", i, next, err)
		}
	}
}

func FuzzCursor(f *testing.F) {
	c, _ := parseCursor(testTask, "")
	c.set(mark{key: 1, run: run{2, 3}, len: 4, sum: 5})
	f.Add([]byte(nil))
	f.Add([]byte("\x01\x00\x00" + strings.Repeat("k", 12) + "\x01\x00\x02"))
	f.Fuzz(func(t *testing.T, body []byte) {
		if _, ok := parseCursor(ledger.TaskID{2}, c.String()); ok {
			t.Fatal("another task accepts the cursor")
		}
		got, ok := parseCursor(testTask, sealCursor(append([]byte{cursorPlain, byte(c.task >> 24), byte(c.task >> 16), byte(c.task >> 8), byte(c.task)}, body...)))
		if again, valid := parseCursor(testTask, got.String()); ok && (!valid || again.String() != got.String()) {
			t.Fatalf("%+v became %+v", got, again)
		}
	})
}
