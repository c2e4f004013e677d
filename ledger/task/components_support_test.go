package task

import "github.com/quorate/quorate/ledger/shard"

// Tests reach the components through these methods.

func (t *Tasks) sendToShard(to uint32, c shard.Command) { t.outbox.send(to, c) }
