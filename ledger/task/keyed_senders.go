package task

import (
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

// A message that starts a run is erased with its sender, because the run descends from it. A message to a busy key may
// join somebody else's run, which an erasure must report. Its audit record therefore has the sending task as Origin.
// The record must not identify the key, so it has the open run as Parent, which leads to the key while it is retained.

const sendDetailPrefix = "message "

func (t *Tasks) recordSend(k *keyHead, id KeyMessageID, by string, provenance []byte) {
	token, _ := splitProvenance(provenance)
	r := shard.Record{Verb: shard.VerbKeySend, Actor: by, Token: string(token), Detail: sendDetailPrefix + id.String()}
	if sender := createdIn(provenance); !sender.IsZero() && !k.open.IsZero() {
		r.Origin = sender
		r.Parent = k.open
	}
	t.recordKey(k, r)
}

// MessagePlace locates the data of a message.
type MessagePlace struct {
	Key KeyRef       // Key.Key is empty if the key was deleted
	Run shard.TaskID // zero: the message is unread
}

// RemainingMessage returns the place of the message in a [shard.VerbKeySend] record. It returns nil if its run was deleted,
// or if that run is erased and the key has neither a state nor published values.
func (t *Tasks) RemainingMessage(send *shard.Record, nowMillis int64) (*MessagePlace, error) {
	e, err := t.peekEntry(send.Parent)
	if e == nil || err != nil || !e.keyed() {
		return nil, wrapCold(t.shard, err)
	}
	k, err := t.keyedRows.head(e.steps.run.hash)
	if err != nil {
		return nil, wrapCold(t.shard, err)
	}
	id, _ := ParseKeyMessageID(strings.TrimPrefix(send.Detail, sendDetailPrefix)) // recordSend has written it
	receipt, err := t.keyedRows.receipt(messageRow(prefixKeyReceipt, k.hash, id))
	if receipt == nil {
		return nil, wrapCold(t.shard, err)
	}
	if erased := receipt.sum == 0; erased && !k.hasData(nowMillis) {
		return nil, nil
	}
	return &MessagePlace{k.KeyRef, receipt.owner}, nil
}

func (k *keyHead) hasData(nowMillis int64) bool {
	return k.stateBytes+k.valueBytes > 0 && !k.expired(nowMillis)
}
