package message

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
)

func TestHistoriesLoseTheirOldestEntryAtALimit(t *testing.T) {
	for size, fit := range map[int]int{1: maxHistoryEntries, ledger.MaxMessageBytes: maxHistoryBytes / ledger.MaxMessageBytes} {
		entries := slices.Repeat([]*ledger.Message{{Envelope: make([]byte, size)}}, fit+1)
		entries[0] = &ledger.Message{ID: "oldest", Envelope: []byte("1")}
		got := historyDeletions(entries, func(ledger.TaskID) bool { return false })
		if len(got) != 1 || got[0].(*ledger.MessageRead).IDs[0] != "oldest" {
			t.Errorf("entries of %d bytes: %d deletions, want only that of the oldest", size, len(got))
		}
	}
}
