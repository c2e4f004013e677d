package faultdisk

import (
	"maps"
	"math/bits"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
)

func check(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestPowerCutDropsOnlyUnsyncedWrites(t *testing.T) {
	v, err := NewVolume(filepath.Join(t.TempDir(), "disk"))
	if err != nil {
		t.Skipf("needs the right to mount: %v", err) // and mkfs.ext4
	}
	defer func() { check(t, v.Close()) }()
	f, err := os.Create(filepath.Join(v.Dir, "file"))
	check(t, err)
	_, err = f.WriteString("synced")
	check(t, err, f.Sync())
	_, err = f.WriteAt([]byte("overwritten and extended"), 0)
	check(t, err, f.Close(), v.CutPower())
	if got, err := os.ReadFile(f.Name()); string(got) != "synced" {
		t.Errorf("after the power cut, the file has %q (%v)", got, err)
	}
}

func TestPickReachesEveryFile(t *testing.T) {
	dir, small := t.TempDir(), &fstest.MapFile{Data: []byte("x")}
	check(t, os.CopyFS(dir, fstest.MapFS{"log/01.wal": {Data: make([]byte, 1<<20)}, "log/0a.wal": small, "key": small, "LOCK": {}, "aside-1/key": small}))
	rng, picked := rand.New(rand.NewPCG(1, 1)), map[string]bool{}
	for range 100 {
		name, err := Pick(rng, dir, "aside*")
		check(t, err)
		picked[name] = true
	}
	if got := slices.Sorted(maps.Keys(picked)); !slices.Equal(got, []string{"key", "log/01.wal", "log/0a.wal"}) {
		t.Errorf("picked %v", got)
	}
}

func TestDamageHitsWrittenBytes(t *testing.T) {
	name, rng := filepath.Join(t.TempDir(), "file"), rand.New(rand.NewPCG(1, 1))
	content := append([]byte("data"), make([]byte, 4096)...)
	check(t, os.WriteFile(name, content, 0o600))
	at, err := FlipBit(rng, name)
	got, readErr := os.ReadFile(name)
	check(t, err, readErr)
	if at >= 4 || bits.OnesCount8(got[at]^content[at]) != 1 {
		t.Errorf("a flip at %d left %q", at, got[:4])
	}
	at, err = Truncate(rng, name)
	got, readErr = os.ReadFile(name)
	check(t, err, readErr)
	if at >= 4 || int64(len(got)) != at {
		t.Errorf("a truncation at %d left %d bytes", at, len(got))
	}
}
