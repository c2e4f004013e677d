package budget

import (
	"testing"

	"github.com/quorate/quorate/ledger"
)

func sampleJournal() []byte {
	b := appendRecord(nil, recordHeader, 1, func(b []byte) []byte { return append(b, "\x01boot"...) })
	for id := range uint64(3) {
		b = appendEntry(b, recordStart, &entry{id: id, charges: []ledger.ShareUpdate{{Spent: 9}}})
	}
	b = appendBatch(appendEntry(b, recordEnd, &entry{id: 0}), 7, 1)
	return appendBatch(appendEntry(b, recordEnd, &entry{id: 1}), 8, 1)
}

func TestJournalIsTrustedOnlyIfIntact(t *testing.T) {
	b := sampleJournal()
	if s, trusted := parseJournal(b, 1, "boot"); !trusted || s.number != 8 || s.resent != 1 || len(s.finished) != 1 || len(s.inFlight) != 1 || s.inFlight[2].charges[0].Spent != 9 {
		t.Errorf("%+v", s)
	}
	if s, trusted := parseJournal(b[:len(b)-1], 1, "boot"); !trusted || s.number != 7 || len(s.finished) != 2 {
		t.Errorf("with an interrupted write: %+v", s)
	}
	if s, trusted := parseJournal(b, 1, "another boot"); trusted || len(s.inFlight) != 1 {
		t.Errorf("after a reboot: %+v", s)
	}
	if s, trusted := parseJournal(b, 2, "boot"); trusted || len(s.inFlight) != 0 {
		t.Errorf("of another node: %+v", s)
	}
	b[len(b)-1]++
	if _, trusted := parseJournal(b, 1, "boot"); trusted {
		t.Error("a damaged journal is trusted")
	}
}

func FuzzParseJournal(f *testing.F) {
	f.Add(sampleJournal(), byte(recordBatch), []byte{1, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte, kind byte, body []byte) {
		b = appendRecord(b, kind, 1, func(b []byte) []byte { return append(b, body...) }) // with a valid checksum
		if s, _ := parseJournal(b, 1, "boot"); s.resent < 0 || s.resent > len(s.finished) {
			t.Errorf("%+v", s)
		}
	})
}

func TestJournalForgetsRecordedCalls(t *testing.T) {
	runCluster(t, ledger.Format3, func(c *testCluster) {
		new(origin).burst(c, 3*batchCalls, 1)
		advance(3 * compactAfter)
		if info, err := c.copyDisk(0, false).Stat(JournalName); err != nil || info.Size() > 200 {
			t.Errorf("%+v, %v", info, err)
		}
		if _, calls := c.counts(); calls != 3*batchCalls {
			t.Errorf("%d calls are recorded", calls)
		}
	})
}
