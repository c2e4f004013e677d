package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// fakeSite keeps every input by its key, and counts the submissions whose input differs from their key's.
type fakeSite struct {
	step      func() error // called before a task is stored, and before the response
	inputs    map[string]string
	conflicts int
}

func newFakeSite() *fakeSite {
	return &fakeSite{step: func() error { return nil }, inputs: map[string]string{}}
}

func (f *fakeSite) Submit(_ context.Context, specs []api.TaskSpec, _ string) ([]api.SubmitVerdict, error) {
	spec := specs[0]
	if err := f.step(); err != nil {
		return nil, err
	}
	if first, ok := f.inputs[spec.IdempotencyKey]; ok && first != string(spec.Input) {
		f.conflicts++
		return []api.SubmitVerdict{{Error: &api.Error{Code: "idempotency_key_reused"}}}, nil
	}
	f.inputs[spec.IdempotencyKey] = string(spec.Input)
	return []api.SubmitVerdict{{}}, f.step()
}

// checkReadings compares the tasks with the outcome of accept for each reading.
func (f *fakeSite) checkReadings(outcomes []error) error {
	arrivals := make([]int, len(outcomes))
	for _, input := range f.inputs {
		numbers, err := numbersIn([]byte(input))
		if err != nil {
			return err
		}
		for _, n := range numbers {
			arrivals[n]++
		}
	}
	for n, outcome := range outcomes {
		lost := outcome == nil && arrivals[n] == 0
		unexpected := errors.Is(outcome, errRefused) && arrivals[n] > 0
		if lost || unexpected || arrivals[n] > 1 {
			return fmt.Errorf("accept returned %v for reading %d, which is in %d tasks", outcome, n, arrivals[n])
		}
	}
	return nil
}

// A fault interrupts one step of a run: a change to the file system, or either half of a submission.
type fault struct {
	kind string
	step int
}

var faultKinds = []string{"power cut", "partial power cut", "kill", "full disk"}

// history is a device's state through several runs of its program.
type history struct {
	disk     *vfs.MemFS
	site     *fakeSite
	outcomes []error
}

// unlocked stands in for the end of a killed process's lock.
type unlocked struct{ vfs.FS }

func (u unlocked) Lock(name string) (io.Closer, error) { return vfs.NewMem().Lock(name) }

// run starts the program, uploads twice, and reports whether the fault's step was reached.
func (h *history) run(f fault) (reached bool) {
	steps := 0
	h.site.step = func() error {
		steps++
		switch {
		case steps == f.step && f.kind == "full disk":
			return syscall.ENOSPC
		case steps >= f.step && f.kind != "full disk":
			return errors.New("the process has ended")
		}
		return nil
	}
	fs := errorfs.Wrap(unlocked{h.disk}, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsRead {
			return nil
		}
		return h.site.step()
	}))
	if s, err := openSpool(fs, "/spool"); err == nil {
		for range 2 {
			for range 2 {
				h.outcomes = append(h.outcomes, s.accept(reading(len(h.outcomes))))
			}
			_ = upload(context.Background(), s, h.site, quiet) // a later run finishes its work
		}
	}
	switch f.kind {
	case "power cut":
		h.disk = h.disk.CrashClone(vfs.CrashCloneCfg{})
	case "partial power cut":
		h.disk = h.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: testseed.Rand(uint64(f.step), uint64(len(h.outcomes)))})
	}
	return steps >= f.step
}

// The second fault also interrupts each step of the recovery from the first.
func TestTwoFaultsAtEveryStep(t *testing.T) {
	const lastStep = 50
	var faults []fault
	for _, kind := range faultKinds {
		for step := 1; step <= lastStep; step++ {
			faults = append(faults, fault{kind, step})
		}
	}
	for _, first := range faults {
		if testing.Short() && first.kind != "kill" {
			continue
		}
		for _, second := range faults {
			h := history{disk: vfs.NewCrashableMem(), site: newFakeSite()}
			if !h.run(first) {
				break
			}
			if h.run(second) && second.step == lastStep {
				t.Fatalf("a run has %d steps or more; raise lastStep", lastStep)
			}
			h.run(fault{"kill", math.MaxInt})
			if err := h.site.checkReadings(h.outcomes); err != nil || h.site.conflicts > 0 {
				t.Fatalf("%v, then %v: %d keys had two inputs, and the check of the readings returned %v", first, second, h.site.conflicts, err)
			}
			if left, _ := h.disk.List("/spool"); len(left) > 0 {
				t.Fatalf("%v, then %v: the spool still has %v", first, second, left)
			}
		}
	}
}

func newSpool(t *testing.T, fs vfs.FS) *spool {
	s, err := openSpool(fs, "/spool")
	check(t, err)
	return s
}

func TestTornLastLineIsSkipped(t *testing.T) {
	last := record(reading(1))
	for length := range len(last) {
		for _, zeros := range []int{0, len(last) - length} {
			fs := vfs.NewMem()
			s := newSpool(t, fs)
			check(t, s.accept(reading(0)))
			check(t, writeAndSync(s.current, append(bytes.Clone(last[:length]), make([]byte, zeros)...)))
			s.close()

			s = newSpool(t, fs)
			check(t, s.accept(reading(2)))
			site := newFakeSite()
			check(t, upload(t.Context(), s, site, quiet))
			if err := site.checkReadings([]error{nil, errRefused, nil}); err != nil {
				t.Fatalf("torn after %d bytes, with %d zeros: %v", length, zeros, err)
			}
		}
	}
}

func TestChangedFileDoesNotBlockLaterBatches(t *testing.T) {
	s := newSpool(t, vfs.NewMem())
	site := newFakeSite()
	check(t, s.accept(reading(0)))
	site.inputs[s.finishBatch()[0]] = fmt.Sprintf("[%s,%s]", reading(0), reading(1))
	check(t, s.accept(reading(2)))
	check(t, upload(t.Context(), s, site, quiet))
	check(t, site.checkReadings([]error{nil, nil, nil}))
}

func TestFullNodeKeepsReadingsAndThenRefuses(t *testing.T) {
	s := newSpool(t, vfs.NewMem())
	site := newFakeSite()
	full := &api.Error{Code: "memory_full"}
	site.step = func() error { return full }
	var outcomes []error
	for n := range maxBatches {
		outcomes = append(outcomes, s.accept(reading(n)))
		check(t, outcomes[n])
		if err := upload(t.Context(), s, site, quiet); !errors.Is(err, full) {
			t.Fatalf("upload %d returned %v, want %v", n, err, full)
		}
	}
	outcomes = append(outcomes, s.accept(reading(maxBatches)))
	if err := outcomes[maxBatches]; !errors.Is(err, errRefused) {
		t.Fatalf("with %d waiting batches, accept returned %v, want a refusal", maxBatches, err)
	}
	site.step = func() error { return nil }
	check(t, upload(t.Context(), s, site, quiet))
	check(t, s.accept([]byte("1")))
	check(t, site.checkReadings(outcomes))
}

func TestBatchSizeIsLimited(t *testing.T) {
	s := newSpool(t, vfs.NewMem())
	for n := range maxReadings + 1 {
		check(t, s.accept(reading(n)))
	}
	names := s.finishBatch()
	if first, _, err := s.read(names[0]); err != nil || len(first) != maxReadings || len(names) != 2 {
		t.Errorf("got %d batches, the first with %d readings (%v); want 2 and %d", len(names), len(first), err, maxReadings)
	}
	const escapedBytes = len(`\u003c`)
	if largest := maxReadings * maxReadingBytes * escapedBytes; largest > node.Edge().MaxPayloadBytes {
		t.Errorf("a batch can have %d bytes, which exceeds the preset's limit", largest)
	}
}

func TestSpoolExcludesASecondProcess(t *testing.T) {
	fs := vfs.NewMem()
	first := newSpool(t, fs)
	if _, err := openSpool(fs, "/spool"); err == nil {
		t.Error("the spool was opened twice")
	}
	first.close()
	if err := first.accept(reading(0)); !errors.Is(err, errRefused) {
		t.Errorf("a closed spool returned %v, want a refusal", err)
	}
}

func TestSensorGetsOneResponseForEachLine(t *testing.T) {
	longest := strings.Repeat("1", maxReadingBytes)
	for line, want := range map[string]string{
		`{"celsius": 21}`:                "ok",
		longest:                          "ok",
		longest + "1":                    "refused",
		strings.Repeat(longest, 4) + "1": "refused",
		"":                               "refused",
		`{"celsius":`:                    "refused",
		"\"\xff\"":                       "refused",
	} {
		var out strings.Builder
		check(t, serveSensor(newSpool(t, vfs.NewMem()), strings.NewReader(line+"\n1\n2"), &out))
		if got := strings.Split(out.String(), "\n"); len(got) != 3 || !strings.HasPrefix(got[0], want) || got[1] != "ok" {
			t.Errorf("%.30q, a reading and an incomplete line: got %q, want %s and ok", line, got, want)
		}
	}
}

func TestHubStoresARepeatedBatchOnce(t *testing.T) {
	fs := vfs.NewCrashableMem()
	check(t, makeDir(fs, "/batches"))
	task := &client.Task{Lease: api.Lease{FleetID: "shop", IdempotencyKey: "../key", Input: []byte("[1]")}}
	for range 2 {
		_, err := storeBatch(fs, "/batches", io.Discard)(t.Context(), task)
		check(t, err)
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
	}
	names, err := fs.List("/batches")
	if err != nil || len(names) != 1 {
		t.Fatalf("got the files %v (%v), want one", names, err)
	}
	if info, err := fs.Stat("/batches/" + names[0]); err != nil || info.Size() != int64(len(task.Input)) {
		t.Errorf("%s lacks the batch after a power cut (%v)", names[0], err)
	}
}
