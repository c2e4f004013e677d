package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/chaos/testseed"
)

var seed = flag.Uint64("seed", testseed.Value(), "seed of TestCrashes")

// model is the expected content of a log after a number of batches.
type model struct {
	values  map[string]string
	entries map[uint32]map[uint64]string
}

func newModel() *model {
	return &model{map[string]string{}, map[uint32]map[uint64]string{}}
}

func (m *model) clone() *model {
	c := &model{maps.Clone(m.values), map[uint32]map[uint64]string{}}
	for s, e := range m.entries {
		c.entries[s] = maps.Clone(e)
	}
	return c
}

// check compares a log with the model.
func (m *model) check(l *Log) error {
	for k, v := range m.values {
		if got, ok := l.Get([]byte(k)); !ok || string(got) != v {
			return fmt.Errorf("value %q is %q, want %q", k, got, v)
		}
	}
	if n := len(l.mu.values); n != len(m.values) {
		return fmt.Errorf("%d values, want %d", n, len(m.values))
	}
	for s, entries := range m.entries {
		first, last := l.Bounds(s)
		if int(last+1-first) != len(entries) {
			return fmt.Errorf("shard %d has %d to %d, want %d entries", s, first, last, len(entries))
		}
		n := 0
		err := l.Scan(s, first, last+1, func(i uint64, b []byte) bool {
			n++
			return entries[i] == string(b)
		})
		if err != nil || n != len(entries) {
			return fmt.Errorf("shard %d: entry %d of %d: %v", s, n, len(entries), err)
		}
	}
	return nil
}

// step adds a few random changes to b and to the model. Shard 0 is rarely written and never
// trimmed.
func (m *model) step(rng *rand.Rand, n int, b *Batch) {
	b.Set([]byte("n"), binary.BigEndian.AppendUint32(nil, uint32(n)))
	m.values["n"] = string(binary.BigEndian.AppendUint32(nil, uint32(n)))
	for range 1 + rng.IntN(4) {
		shard := uint32(1 + rng.IntN(3))
		if rng.IntN(30) == 0 {
			shard = 0
		}
		e := m.entries[shard]
		if e == nil {
			e = map[uint64]string{}
			m.entries[shard] = e
		}
		first, last := bounds(e)
		switch k := rng.IntN(20); {
		case k == 0 && len(e) > 0:
			at := first + rng.Uint64N(uint64(len(e)))
			b.Cut(shard, at)
			maps.DeleteFunc(e, func(i uint64, _ string) bool { return i >= at })
		case k < 4 && len(e) > 0 && shard > 0:
			at := last - min(rng.Uint64N(5), uint64(len(e)-1))
			b.Trim(shard, at)
			maps.DeleteFunc(e, func(i uint64, _ string) bool { return i <= at })
		case k == 4:
			key := fmt.Sprint("k", rng.IntN(5))
			if rng.IntN(3) == 0 {
				b.Delete([]byte(key))
				delete(m.values, key)
				break
			}
			m.values[key] = fmt.Sprint(n)
			b.Set([]byte(key), []byte(m.values[key]))
		default:
			at := last + 1
			if len(e) == 0 {
				at = 1 + rng.Uint64N(1000)
			}
			v := bytes.Repeat([]byte{byte(n)}, rng.IntN(700))
			e[at] = string(v)
			b.Put(shard, at, v[:len(v)/3], v[len(v)/3:])
		}
	}
}

func bounds(e map[uint64]string) (first, last uint64) {
	for i := range e {
		if first == 0 || i < first {
			first = i
		}
		last = max(last, i)
	}
	return first, last
}

// TestCrashes simulates repeated power failures in which some unsynced data survives. The log must
// recover to a batch boundary and include every batch for which Wait returned.
func TestCrashes(t *testing.T) {
	s := *seed
	t.Logf("go test ./raftstore/internal/wal -run TestCrashes -seed %d", s)
	rng := rand.New(rand.NewPCG(s, 1))
	fs := vfs.NewCrashableMem()
	history := []*model{newModel()} // after n batches
	waited, most := 0, 0
	for range 60 {
		l, err := Open(Config{FS: fs, Dir: "log", SegmentBytes: 8 << 10})
		if err != nil {
			t.Fatalf("after %d batches, %d durable: %v", len(history)-1, waited, err)
		}
		n := 0
		if b, ok := l.Get([]byte("n")); ok {
			n = int(binary.BigEndian.Uint32(b))
		}
		if n < waited || n >= len(history) {
			t.Fatalf("recovered %d of %d batches, but %d were durable", n, len(history)-1, waited)
		}
		if err := history[n].check(l); err != nil {
			t.Fatalf("after batch %d: %v", n, err)
		}
		history = history[:n+1]
		for range rng.IntN(60) {
			next := history[len(history)-1].clone()
			var b Batch
			next.step(rng, len(history), &b)
			history = append(history, next)
			upTo, err := l.Append(&b)
			if err == nil && rng.IntN(3) == 0 {
				err = l.Wait(upTo)
				waited = len(history) - 1
			}
			if err != nil {
				t.Fatal(err)
			}
			most = max(most, len(l.mu.segments))
		}
		if err := history[len(history)-1].check(l); err != nil { // read while some data is still unwritten
			t.Fatal(err)
		}
		if rng.IntN(4) > 0 {
			next := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			fs = next
		} else if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if names, err := fs.List("log"); err != nil || most < 3 || most > 40 || len(names) > 40 {
		t.Errorf("up to %d files, %d at the end, %v: the test did not exercise reclamation", most, len(names), err)
	}
}

// TestDamage flips a bit in every seventh byte of a log. Each flip must be detected or harmless.
// Only corruption of the last record may pass as a torn write, and only after a reboot.
func TestDamage(t *testing.T) {
	t.Run("process killed", func(t *testing.T) { testDamage(t, 7) })
	t.Run("power loss", func(t *testing.T) { testDamage(t, 8) })
}

func testDamage(t *testing.T, boot uint64) {
	fs := vfs.NewMem()
	l, err := Open(Config{FS: fs, Dir: "log", SegmentBytes: 2 << 10, Boot: 7})
	if err != nil {
		t.Fatal(err)
	}
	rng := testseed.Rand(1, 2)
	m := newModel()
	for n := 1; n < 20 || len(l.mu.segments) < 3; n++ {
		var b Batch
		m.step(rng, n, &b)
		if err := l.Apply(&b); err != nil {
			t.Fatal(err)
		}
	}
	before := m.clone()
	var last Batch // it trims nothing, because losing it would not bring a released file back
	last.Set([]byte("last"), []byte("1"))
	m.values["last"] = "1"
	if err := errors.Join(l.Apply(&last), l.Close()); err != nil {
		t.Fatal(err)
	}
	names, err := fs.List("log")
	if err != nil || len(names) < 2 {
		t.Fatalf("%q, %v", names, err)
	}
	refused, lastGone := 0, 0
	for _, name := range names {
		name = "log/" + name
		content := contents(t, fs, name)
		written := len(bytes.TrimRight(content, "\x00"))
		content = content[:min(len(content), written+alignment)] // drop most of the preallocated zeros
		for at := 0; at < written; at += 7 {
			content[at] ^= 1 << (at % 8)
			write(t, fs, name, content)
			l, err := Open(Config{FS: fs, Dir: "log", ReadOnly: true, Boot: boot})
			switch {
			case errors.Is(err, ErrCorrupt):
				refused++
			case err != nil:
				t.Fatalf("%s byte %d: %v", name, at, err)
			case before.check(l) == nil:
				lastGone++ // looks like a torn write
			default:
				if err := m.check(l); err != nil {
					t.Fatalf("%s byte %d: opened with %v; without the last batch: %v", name, at, err, before.check(l))
				}
			}
			if l != nil {
				_ = l.Close()
			}
			content[at] ^= 1 << (at % 8)
		}
		write(t, fs, name, content)
	}
	if refused < 5*lastGone || (lastGone == 0) != (boot == 7) {
		t.Errorf("%d bit flips were rejected, %d were treated as a torn write", refused, lastGone)
	}
}

func contents(t testing.TB, fs vfs.FS, name string) []byte {
	t.Helper()
	f, err := fs.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	st, err := f.Stat()
	b := make([]byte, st.Size())
	if _, err2 := f.ReadAt(b, 0); err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	return b
}

func write(t testing.TB, fs vfs.FS, name string, b []byte) {
	t.Helper()
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(bytes.Clone(b)) // an in-memory file may modify the buffer
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestRebootDetection checks that a log on a real disk can detect a reboot.
func TestRebootDetection(t *testing.T) {
	known := bootID(vfs.Default) != 0
	if !known && runtime.GOOS == "linux" {
		t.Error("no boot ID was detected on Linux")
	}
	cfg := Config{Dir: filepath.Join(t.TempDir(), "log")}
	l, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	var b Batch
	b.Put(1, 1, nil, []byte("entry"))
	if err := errors.Join(l.Apply(&b), l.Close()); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(cfg.Dir, "0000000000000000.wal")
	content, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	content[headBytes+3] ^= 1
	if err := os.WriteFile(name, content, 0o644); err != nil {
		t.Fatal(err)
	}
	l, err = Open(cfg)
	if errors.Is(err, ErrCorrupt) != known {
		t.Errorf("the only record is damaged: %v", err)
	}
	if err == nil {
		_ = l.Close()
	}
}
