package route

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/problem"
)

// FuzzForwarded checks that forwarded commands and responses either round-trip or are rejected.
func FuzzForwarded(f *testing.F) {
	id := ledger.NewTaskID(1, 1, 1)
	one := (&ledger.Cancel{ID: id, By: "me"}).Append(nil)
	f.Add(append([]byte{1, 1, byte(len(one))}, one...), 1)
	f.Add(encodeAnswers([]CommandResult{{Outcome: ledger.Outcome{Code: ledger.OK, ID: id}}, {Err: problem.ErrNotLeader}, {Err: problem.DiskFull()}})[1:], 3)
	f.Fuzz(func(t *testing.T, b []byte, count int) {
		if _, cmds, err := decodeDo(nil, b); err == nil && len(cmds) > MaxForwarded {
			t.Fatalf("%d commands", len(cmds))
		}
		if count < 0 || count > MaxForwarded {
			return
		}
		answers, err := decodeAnswers(b, count)
		if err != nil {
			return
		}
		again, err := decodeAnswers(encodeAnswers(answers)[1:], count)
		if err != nil || !bytes.Equal(encodeAnswers(again), encodeAnswers(answers)) {
			t.Fatalf("%+v became %+v, %v", answers, again, err)
		}
	})
}
