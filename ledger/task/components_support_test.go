package task

import "github.com/quorate/quorate/ledger/shard"

// Tests reach the components through these methods.

func (t *Tasks) sendToShard(to uint32, c shard.Command) { t.outbox.send(to, c) }

func (t *Tasks) readRow(key payloadKey) ([]byte, error) { return t.store.get(key) }

func (t *Tasks) rowsBetween(after, before payloadKey) ([]payloadRow, bool, error) {
	return t.store.between(after, before)
}

func (t *Tasks) eachStep(e *entry, fn func(*Step)) { t.stepRows.each(e, fn) }
