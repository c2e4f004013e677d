package wire

import "fmt"

//go:generate go run ../codecgen -kinds

// CommandVersion is the first byte of a command.
const CommandVersion = 1

// MaxCommandBytes limits an encoded command.
const MaxCommandBytes = 16 << 20

// ErrNotAttributable is the decoding error for an Attributed command with an unsuitable inner command.
var ErrNotAttributable = fmt.Errorf("ledger: command: the command cannot be attributed: %w", ErrMalformed)

// Kind identifies a command type. The values are part of the encoding and must not change.
type Kind uint8

// Owner identifies the package that declares a command.
type Owner uint8

// The owners. An unknown kind has none.
const (
	OwnerShard Owner = iota + 1 // both state machines apply it
	OwnerTask
	OwnerControl
)

// KindInfo is what every package knows about a kind. It lets a state machine reject the other one's commands without
// importing them.
type KindInfo struct {
	Name  string // of its constant, without the prefix kind
	Owner Owner
	Since uint8 // the format that introduced it
}

// KindOf describes the kind of an encoded command. It returns the zero value if the head is invalid.
func KindOf(b []byte) KindInfo {
	if len(b) < 2 || b[0] != CommandVersion {
		return KindInfo{}
	}
	return Kinds[b[1]]
}

// CheckSize returns an error if an encoded command exceeds MaxCommandBytes.
func CheckSize(b []byte) error {
	if len(b) > MaxCommandBytes {
		return fmt.Errorf("ledger: command of %d bytes exceeds the limit of %d: %w", len(b), MaxCommandBytes, ErrMalformed)
	}
	return nil
}

// DecodeCommand decodes b, which must hold exactly one command. empty returns a new command of a kind, or the zero C if
// the kind is unknown.
func DecodeCommand[C comparable](b []byte, empty func(Kind) C, read func(C, *Reader)) (C, error) {
	var none C
	r := NewReader(b)
	c := empty(ReadHead(&r))
	if r.Err == nil && c == none {
		return none, fmt.Errorf("ledger: command kind %d is not known: %w", b[1], ErrMalformed)
	}
	if c != none {
		read(c, &r)
	}
	if err := r.End(); err != nil {
		return none, fmt.Errorf("ledger: command: %w", err)
	}
	return c, nil
}

// ReadHead checks the command version and returns the kind.
func ReadHead(r *Reader) Kind {
	if v := r.U8(); r.Err == nil && v != CommandVersion {
		r.Fail(fmt.Sprintf("command version %d is not known", v))
	}
	return Kind(r.U8())
}

// AppendHead appends the command version and the kind.
func AppendHead(dst []byte, k Kind) []byte { return append(dst, CommandVersion, uint8(k)) }

// Size limits for text in commands, far above the API's own limits. They bound the size of a record
// regardless of what a node proposes.
const (
	MaxNameBytes        = 1 << 10  // fleet, action, target, session, agent, node, caller
	MaxKeyBytes         = 4 << 10  // idempotency key
	MaxDescriptionBytes = 64 << 10 // description
	MaxErrorBytes       = 64 << 10 // error, reason
	MaxMembers          = 1 << 10  // nodes in one command
	MaxDetailBytes      = 512      // error text copied into a record
)
