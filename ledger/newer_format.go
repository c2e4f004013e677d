package ledger

import (
	"errors"

	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// ErrNewerFormat is wrapped by the errors about data that a later build has written in a format above [FormatNow].
var ErrNewerFormat = wire.ErrNewerFormat

// CheckCheckpointFormat returns an [ErrNewerFormat] if a shard's checkpoint metadata has a newer format, and otherwise nil.
func CheckCheckpointFormat(meta []byte) error {
	r := wire.NewReader(meta)
	journal.ReadMetaVersion(&r)
	return onlyNewerFormat(r.Err)
}

// CheckCommandFormat returns an [ErrNewerFormat] if an encoded command raises its shard to a newer format, and otherwise nil.
func CheckCommandFormat(command []byte) error {
	if wire.KindOf(command).Owner != wire.OwnerShard {
		return nil
	}
	_, _, err := shard.DecodeCommand(command)
	return onlyNewerFormat(err)
}

func onlyNewerFormat(err error) error {
	if errors.Is(err, ErrNewerFormat) {
		return err
	}
	return nil
}
