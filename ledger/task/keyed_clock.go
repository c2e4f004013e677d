package task

import (
	"math"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A clock step must not end the lifetime of a state, and a shard has too many keys to rewrite. Expiry times are
// therefore stored in key time, which is ledger time minus the time that clock steps have skipped.

// skippedTimeRow holds that difference. It is never due.
var skippedTimeRow = keyDueRow(math.MaxInt64, KeyHash{})

// postponeKeys keeps the remaining lifetime of every state across a clock step.
func (t *Tasks) postponeKeys(step shard.SkippedTime) {
	if t.journal.Rules >= shard.Format5 {
		t.keyedRows.put(skippedTimeRow, wire.AppendInt(nil, mustRead(t.keyedRows.skippedMillis())+step.ToMillis-step.FromMillis))
	}
}

// expiresMillis returns the ledger time at which the state expires, or 0.
func (k *keyHead) expiresMillis() int64 {
	if k.expires == 0 {
		return 0
	}
	return k.expires + k.skipped
}

func (k *keyHead) expired(nowMillis int64) bool {
	return k.expires != 0 && k.expiresMillis() <= nowMillis
}
