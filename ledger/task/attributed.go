package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Attributable reports whether a command of this package is a person's decision, which [shard.Attributed] may wrap.
func Attributable(c shard.Command) bool {
	switch c.(type) {
	case *Decide, *Consent, *Resolve, *ResolveAttempt, *Rollback, *Erase, *AnswerStep, *Readdress, *Cancel, *Interrupt, *Retry, *RetryFrom, *IfFinished, *KeyDelete:
		return true
	case *KeyCancel, *KeyDeleteForReason, *RetryRun, *RetryOnce:
		return true
	}
	return false
}

// attributed applies an encoded command for a caller.
func (t *Tasks) attributed(by shard.Principal, inner []byte) shard.Outcome {
	if len(inner) == 0 {
		return invalid("the command is missing")
	}
	if c, _ := DecodeCommand(inner); !Attributable(c) && wire.KindOf(inner).Owner != wire.OwnerControl {
		t.mustDecode(wire.ErrNotAttributable)
	}
	t.journal.Caller = by
	defer func() { t.journal.Caller = shard.Principal{} }()
	return t.decide(&wire.Reader{Data: inner, Names: &t.names.Interner})
}
