package shard

import "github.com/quorate/quorate/ledger/internal/wire"

//go:generate go run ../internal/codecgen

// Command is one operation in the replicated log. Its encoding is version u8, kind u8, then the
// fields in declaration order. Only the ledger's packages implement it.
type Command interface {
	// Append appends the command's encoding to dst.
	Append(dst []byte) []byte
	// CommandKind returns the second byte of the encoding.
	CommandKind() wire.Kind
}

// MaxCommandBytes limits an encoded command. It fits seven JSON fields at the default payload limit
// of 1 MiB, with headroom for a higher limit.
const MaxCommandBytes = wire.MaxCommandBytes

// command is a command of this package.
type command interface {
	Command
	read(r *wire.Reader)
}

// DecodeCommand decodes b, which must hold exactly one command of this package. The command inside an [Attributed] belongs
// to a state machine, so it is returned encoded, as a part of b.
func DecodeCommand(b []byte) (c Command, inner []byte, err error) {
	c, err = wire.DecodeCommand(b, newCommand, func(c command, r *wire.Reader) {
		c.read(r)
		if _, ok := c.(*Attributed); ok {
			inner = r.View()
		}
	})
	if err != nil {
		return nil, nil, err
	}
	return c, inner, nil
}

// commands lists the commands that both state machines apply; see "Add a command" in package ledger.
var commands = [256]func() command{
	40:  onAll[AuditFormat](Format1),
	46:  onAll[Format](Format1),
	110: onAll[ClusterRestored](Format1),
	226: onAll[ClockStep](Format3),
	250: onAll[Attributed](Format4),
}

// commandOf is a pointer to the command type T.
type commandOf[T any] interface {
	*T
	command
}

func onAll[T any, P commandOf[T]](_ uint8) func() command {
	return func() command { return P(new(T)) }
}

// newCommand returns a zero command of kind k, or nil if this package has no such kind.
func newCommand(k wire.Kind) command {
	if commands[k] == nil {
		return nil
	}
	return commands[k]()
}
