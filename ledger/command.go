package ledger

import (
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
)

//go:generate go run ./internal/aliasgen

// DecodeCommand decodes b, which must hold exactly one command of any shard. It reads every released encoding, and rejects
// unknown versions and kinds. The result does not alias b.
func DecodeCommand(b []byte) (Command, error) {
	if err := wire.CheckSize(b); err != nil {
		return nil, err
	}
	switch wire.KindOf(b).Owner {
	case wire.OwnerTask:
		return task.DecodeCommand(b)
	case wire.OwnerControl:
		return control.DecodeCommand(b)
	}
	c, inner, err := shard.DecodeCommand(b)
	if len(inner) == 0 {
		return c, err
	}
	attributed := c.(*Attributed)
	if wire.KindOf(inner).Owner != wire.OwnerShard { // which bounds the recursion
		attributed.Command, _ = DecodeCommand(inner)
	}
	if !Attributable(attributed.Command) {
		return nil, wire.ErrNotAttributable
	}
	return attributed, nil
}

// Attributable reports whether a command is a person's decision or changes a [control.Object].
func Attributable(c Command) bool {
	switch c.(type) {
	case *task.Sealed, *task.Complete: // the most frequent commands
		return false
	}
	return task.Attributable(c) || control.ObjectOf(c) != control.Object{}
}

// Decoder decodes commands before they are proposed. It interns names, and decoded byte strings
// alias the input. It is not safe for concurrent use.
type Decoder struct{ tasks task.Decoder }

// Command is like DecodeCommand, but it validates a Submit and returns it as a [task.Sealed].
func (d *Decoder) Command(b []byte) (Command, error) {
	if wire.KindOf(b).Owner == wire.OwnerTask {
		return d.tasks.Command(b)
	}
	return DecodeCommand(b)
}
