package task

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

func setLimit(t *testing.T, limit *int, value int) {
	old := *limit
	*limit = value
	t.Cleanup(func() { *limit = old })
}

// watchedCold counts the scanned rows of unfinished tasks, and can fail the scans of stub rows.
type watchedCold struct {
	*ledgertest.MemCold
	taskRows   int
	unreadable bool
}

func (c *watchedCold) Scan(from, to []byte, fn func(key, value []byte) bool) error {
	if c.unreadable && from[0] == prefixStubs {
		return ledgertest.ErrDisk
	}
	return c.MemCold.Scan(from, to, func(key, value []byte) bool {
		if key[0] == prefixOpen {
			c.taskRows++
		}
		return fn(key, value)
	})
}

func stubKeys(cold *ledgertest.MemCold) []string {
	return slices.DeleteFunc(slices.Clone(cold.Keys), func(key string) bool { return key[0] != prefixStubs })
}

// compareStubRows restores a checkpoint from its stub rows, without a fallback, and from its task rows. Both must
// give the same stubs. It returns the number of task rows that the first has read.
func compareStubRows(t *testing.T, cold *ledgertest.MemCold, meta []byte) (taskRows int) {
	t.Helper()
	watched := &watchedCold{MemCold: cold}
	stored, rebuilt := NewTasks(1, watched, nil), NewTasks(1, cold, nil)
	stored.SetCacheBytes(1)
	rebuilt.SetCacheBytes(1)
	if err := errors.Join(stored.restore(meta, true), rebuilt.restore(meta, false)); err != nil {
		t.Fatalf("restoring: %v", err)
	}
	if got, want := len(stubKeys(cold)), len(stored.stubRows.ranges); got != want {
		t.Fatalf("the checkpoint has %d stub rows, want the %d in use", got, want)
	}
	if got, want := stored.Waiting("", nil), rebuilt.Waiting("", nil); !maps.Equal(got, want) || stored.stubs.count != rebuilt.stubs.count {
		t.Fatalf("%d stored stubs with the totals %v, want %d with %v", stored.stubs.count, got, rebuilt.stubs.count, want)
	}
	fields := func(s *stub) [5]any {
		return [5]any{s.Unpack(), s.waiting, s.session, s.agent, s.traits &^ traitUnshared}
	}
	other := rebuilt.stubs.from(shard.TaskID{})
	for w := stored.stubs.from(shard.TaskID{}); w.peek() != nil; w.next() {
		if got, want := fields(w.peek()), fields(other.peek()); got != want {
			t.Fatalf("stored stub %+v\nrebuilt stub %+v", got, want)
		}
		if e := rebuilt.peekIndexed(&w.peek().ID); e.waitBegan() > stored.stubs.began[w.run] || e.updated > stored.stubs.updated {
			t.Fatalf("the times of task %s exceed the stored bounds", e.id)
		}
		other.next()
	}
	return watched.taskRows
}

// flipStubBit damages a random stub row, and reports whether there is one.
func flipStubBit(r *rand.Rand, cold *ledgertest.MemCold) bool {
	keys := stubKeys(cold)
	if len(keys) == 0 {
		return false
	}
	key := keys[r.IntN(len(keys))]
	value := bytes.Clone(cold.Rows[key])
	value[r.IntN(len(value))] ^= 1 << r.IntN(8)
	cold.Rows[key] = value
	return true
}

// The replica crashes and installs snapshots at random points of its checkpoints. The log includes restores of a backup.
func TestStoredStubsEqualRebuiltStubs(t *testing.T) {
	setLimit(t, &minUncoveredStubs, 3)
	setLimit(t, &minRowStubs, 2)
	setLimit(t, &stubRowBytes, 300)
	for seed := range uint64(*seedsFlag) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := testseed.Rand(seed, 2)
			log, at := randomLog(r, *opsFlag/3)
			log[0] = (&shard.Format{Version: shard.FormatNow}).Append(nil)
			for i := 300; i < len(log); i += 300 {
				log[i] = lossWithFloor(uint64(i) << EpochTermShift).Append(nil)
			}
			replayWithStubRows(t, r, log, at)
		})
	}
}

func replayWithStubRows(t *testing.T, r *rand.Rand, log [][]byte, at []shard.At) {
	inMemory, p := newReplica(t), newReplica(t)
	outcomes := make([]shard.Outcome, len(log))
	for i := range log {
		at[i].Index = uint64(i + 1) // a replica restarts only between log entries
		outcomes[i], _ = inMemory.s.Apply(at[i], log[i], nil)
	}
	checked, flips := 0, 0
	for i := 0; i < len(log); {
		if got, _ := p.s.Apply(at[i], log[i], nil); got != outcomes[i] {
			t.Fatalf("command %d: %+v, want %+v", i, got, outcomes[i])
		}
		p.s.buildStubRows()
		i = p.disturb(t, r, i+1)
		if p.applied == checked {
			continue
		}
		checked = p.applied
		compareStubRows(t, p.cold, p.meta)
		damaged := &ledgertest.MemCold{Keys: p.cold.Keys, Rows: maps.Clone(p.cold.Rows)}
		if flipStubBit(r, damaged) {
			flips++
			twin := newPagedTwin(t, 1, damaged, p.meta)
			compareStubRows(t, twin.rows, twin.saveStubRows())
		}
	}
	same(t, inMemory, p)
	if flips < 10 {
		t.Errorf("%d checkpoints had stub rows, want at least 10", flips)
	}
}

// saveStubRows writes the checkpoint after which stub rows are built, and the one that stores them.
func (p *pagedTwin) saveStubRows() (meta []byte) {
	p.checkpoint()
	return p.checkpoint()
}

const testBacklog = 1000

func backlogID(i int) shard.TaskID { return shard.NewTaskID(1, int64(1+i/100), uint64(2*i)) }

// largeBacklog returns a shard with just enough waiting tasks for stub rows, and its checkpoint. change may be nil.
func largeBacklog(t *testing.T, format uint8, change func(int, *Spec)) (p *pagedTwin, meta []byte) {
	setLimit(t, &minUncoveredStubs, testBacklog)
	p = newPagedTwin(t, 1, ledgertest.NewMemCold(), nil)
	p.must(t, &shard.Format{Version: format})
	for i := range testBacklog {
		if i == testBacklog-1 {
			p.saveStubRows()
			if keys := stubKeys(p.rows); len(keys) > 0 {
				t.Fatalf("a backlog below the limit has %d stub rows, want none", len(keys))
			}
		}
		spec := testSpec()
		spec.Key = fmt.Sprint(i)
		if change != nil {
			change(i, &spec)
		}
		p.must(t, submitOf(backlogID(i), spec))
	}
	return p, p.saveStubRows()
}

func expectFewTaskRows(t *testing.T, p *pagedTwin, meta []byte) {
	t.Helper()
	if read := compareStubRows(t, p.rows, meta); read >= minRowStubs {
		t.Errorf("a restart reads %d task rows, want fewer than %d", read, minRowStubs)
	}
}

func TestRestartFromStubRowsKeepsKeysAndDigest(t *testing.T) {
	p, meta := largeBacklog(t, shard.Format7, nil)
	expectFewTaskRows(t, p, meta)
	restarted := newPagedTwin(t, 1, p.rows, meta)
	if restarted.stubRows.covered == 0 || restarted.Digest() != p.Digest() {
		t.Errorf("%d loaded stubs with the digest %x, want some with %x", restarted.stubRows.covered, restarted.Digest(), p.Digest())
	}
	spec := testSpec()
	spec.Key = "500"
	if o, _ := restarted.Apply(shard.At{}, submitOf(backlogID(testBacklog), spec).Append(nil), nil); !o.Replayed || o.ID != backlogID(500) {
		t.Errorf("a repeated key returns %+v, want task %s", o, backlogID(500))
	}
}

func TestChangedTaskOnlyDeletesItsStubRow(t *testing.T) {
	p, _ := largeBacklog(t, shard.Format7, nil)
	for name, c := range map[string]shard.Command{
		"finished": &Cancel{ID: backlogID(10), By: "ann"},
		"failed":   &Fail{ID: backlogID(400), Agent: "a", Epoch: 1, Retryable: true},
		"late":     submitOf(successor(backlogID(800)), testSpec()),
	} {
		before := len(stubKeys(p.rows))
		p.must(t, c)
		compareStubRows(t, p.rows, p.saveStubRows())
		if after := len(stubKeys(p.rows)); after != before-1 {
			t.Errorf("a %s task leaves %d stub rows, want %d", name, after, before-1)
		}
	}
}

func TestDamagedStubRowsAreRebuilt(t *testing.T) {
	for _, damage := range []string{"missing", "stale", "unreadable", "empty", "stray"} {
		t.Run(damage, func(t *testing.T) {
			p, _ := largeBacklog(t, shard.Format7, nil)
			keys := stubKeys(p.rows)
			outdated := shard.KV{[]byte(keys[0]), p.rows.Rows[keys[0]]}
			p.must(t, &Cancel{ID: backlogID(0), By: "ann"})
			p.must(t, submitOf(successor(backlogID(0)), testSpec())) // the counts stay the same
			meta, digest := p.checkpoint(), p.Digest()
			switch damage {
			case "missing":
				p.rows.Write(nil, [][]byte{[]byte(keys[1])})
			case "stale":
				p.rows.Write([]shard.KV{outdated}, nil)
			case "unreadable":
				p.cold = &watchedCold{MemCold: p.rows, unreadable: true}
			case "empty":
				p.rows.Rows[keys[1]] = nil
			case "stray":
				p.rows.Write([]shard.KV{{[]byte{prefixStubs}, outdated.Value}}, nil)
			}
			if err := p.Restore(meta); err != nil || p.stubRows.covered != 0 || p.Digest() != digest {
				t.Fatalf("Restore: %v, with %d stored stubs and the digest %x; want none and %x", err, p.stubRows.covered, p.Digest(), digest)
			}
			p = newPagedTwin(t, 1, p.rows, p.checkpoint())
			expectFewTaskRows(t, p, p.saveStubRows())
		})
	}
}

func TestIdleShardBuildsStubRowsAfterAnUpgrade(t *testing.T) {
	setLimit(t, &maxUnsavedStubBytes, 3*stubRowBytes)
	p, meta := largeBacklog(t, shard.Format6, nil)
	if keys := stubKeys(p.rows); len(keys) > 0 || p.HasUnsavedStubs() {
		t.Fatalf("format 6 has %d stored stub rows, or unsaved ones; want none", len(keys))
	}
	p = newPagedTwin(t, 1, p.rows, meta)
	p.must(t, &shard.Format{Version: shard.Format7})
	if err := finishMaintenance(p.Tasks); err != nil || !p.HasUnsavedStubs() || len(p.stubRows.unsaved) != 3 {
		t.Fatalf("%d unsaved rows, %v; want 3 and a request for a checkpoint", len(p.stubRows.unsaved), err)
	}
	for p.HasUnsavedStubs() {
		meta = p.checkpoint()
	}
	expectFewTaskRows(t, p, meta)
}

func finishMaintenance(s *Tasks) (err error) {
	for more := true; more; {
		more, err = s.MaintainIndex(math.MaxInt64)
	}
	return err
}

func TestStubRowsHoldNoErasableTextAndEndWithTheirTasks(t *testing.T) {
	const secret = "secret"
	p, meta := largeBacklog(t, shard.Format7, func(i int, s *Spec) {
		s.Key += secret
		s.Input, s.Description, s.Session = []byte(`"secret"`), secret, secret
		if i%100 == 0 {
			s.Affinity = secret
		}
	})
	expectFewTaskRows(t, p, meta)
	for _, key := range stubKeys(p.rows) {
		if bytes.Contains(p.rows.Rows[key], []byte(secret)) {
			t.Errorf("stub row %x holds a task's text", key)
		}
	}
	for i := range testBacklog {
		p.must(t, &Cancel{ID: backlogID(i), By: "ann"})
	}
	p.checkpoint()
	if keys := stubKeys(p.rows); len(keys) > 0 {
		t.Errorf("%d stub rows outlive their tasks, want none", len(keys))
	}
}

func TestLostTaskRowBehindAStubRowIsFoundAndRepaired(t *testing.T) {
	p, meta := largeBacklog(t, shard.Format7, nil)
	p.rows.Write(nil, [][]byte{openKey(backlogID(500))})
	if err := finishMaintenance(newPagedTwin(t, 1, p.rows, meta).Tasks); !errors.Is(err, wire.ErrMalformed) {
		t.Errorf("MaintainIndex: %v, want %v", err, wire.ErrMalformed)
	}
	fix, err := RepairCheckpoint(1, meta, nil, func(visit func(key, value []byte) error) (err error) {
		for _, key := range p.rows.Keys {
			err = errors.Join(err, visit([]byte(key), p.rows.Rows[key]))
		}
		return err
	})
	if err != nil || !slices.Equal(fix.Lost, []shard.TaskID{backlogID(500)}) {
		t.Fatalf("the repair reports %v, %v; want task %s", fix.Lost, err, backlogID(500))
	}
	for _, row := range fix.Rows {
		if row.Value == nil {
			p.rows.Write(nil, [][]byte{row.Key})
		}
	}
	compareStubRows(t, p.rows, fix.Meta)
}

// A new field of Brief fails this test until stub rows store it.
func TestStubRowsKeepEveryFieldOfABrief(t *testing.T) {
	for i := range reflect.TypeFor[Brief]().NumField() {
		var want, got Brief
		name, field := reflect.TypeFor[Brief]().Field(i).Name, reflect.ValueOf(&want).Elem().Field(i)
		switch {
		case name == "ID" || name == "Affinity":
			continue
		case name == "ancestors":
			want.ancestors = name
		case name == "Parent":
			want.Parent = backlogID(128)
		case field.CanInt():
			field.SetInt(-3)
		case field.CanUint():
			field.SetUint(3)
		case field.Kind() == reflect.Bool:
			field.SetBool(true)
		default:
			field.SetString(name)
		}
		r := wire.NewReader(want.appendShared(nil))
		got.readShared(&r)
		if err := r.End(); err != nil || got != want {
			t.Errorf("%s: decoded %+v, %v; want %+v", name, got, err, want)
		}
	}
}
