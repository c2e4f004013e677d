package task

import (
	"maps"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/internal/goldenfile"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// recordedCommands returns the golden encodings of all commands, by name.
func recordedCommands(t testing.TB) map[string][]byte {
	_, encoded := goldenfile.Lines(t, "../testdata/commands_v1.txt")
	return encoded
}

// FuzzApply checks that any command that decodes leaves the state consistent.
func FuzzApply(f *testing.F) {
	recorded := recordedCommands(f)
	for _, name := range slices.Sorted(maps.Keys(recorded)) {
		f.Add(recorded[name])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		_, ownErr := DecodeCommand(b)
		_, inner, sharedErr := shard.DecodeCommand(b)
		wrapped, _ := DecodeCommand(inner)
		if ownErr != nil && (sharedErr != nil || len(inner) > 0 && !Attributable(wrapped)) {
			return
		}
		s := NewTasks(3, ledgertest.NewMemCold(), func([]byte) {})
		for i := range 2 {
			s.Apply(shard.At{Index: uint64(i)}, b, nil)
		}
		checkInvariants(t, s)
	})
}
