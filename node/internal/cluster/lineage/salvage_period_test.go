package lineage

import (
	"testing"

	"github.com/quorate/quorate/ledger"
)

func TestSalvageStartsTheVerificationPeriod(t *testing.T) {
	for format, want := range map[uint8]bool{ledger.Format3: false, ledger.Format7: false, ledger.Format8: true} {
		shard := ledger.NewTasks(1, noRows{}, func([]byte) {})
		at := ledger.At{Index: 1, Term: 2, TimeMillis: 1}
		shard.Apply(at, (&ledger.Format{Version: format}).Append(nil), nil)
		for _, c := range (Salvage{ClusterID: [16]byte{1}, Shard: 1, Shards: 2, Format: format}).Commands() {
			shard.Apply(at, c, nil)
		}
		if end := shard.VerificationPeriodEndMillis(); (end != 0) != want {
			t.Errorf("format %d: the period ends at %d, want a period: %v", format, end, want)
		}
	}
}

func TestSalvageStartsTheVerificationPeriodIfTheFormatEntryIsLost(t *testing.T) {
	shard := ledger.NewTasks(1, noRows{}, func([]byte) {})
	for _, c := range (Salvage{ClusterID: [16]byte{1}, Shard: 1, Shards: 2, Format: ledger.Format8}).Commands() {
		shard.Apply(ledger.At{Index: 1, Term: 2, TimeMillis: 1}, c, nil)
	}
	if shard.VerificationPeriodEndMillis() == 0 {
		t.Error("the shard has no verification period, want one")
	}
}
