package ledger

import "fmt"

// Command is one operation in the replicated log. Its encoding is version u8, kind u8, then the
// fields in declaration order. DecodeCommand reads every released encoding and rejects unknown
// versions and kinds.
type Command interface {
	// Append appends the command's encoding to dst.
	Append(dst []byte) []byte
	read(r *reader)
	kind() kind
}

const commandVersion = 1

// MaxCommandBytes limits an encoded command. It fits seven JSON fields at the default payload limit
// of 1 MiB, with headroom for a higher limit.
const MaxCommandBytes = 16 << 20

// kind identifies a command type. The values are part of the encoding and must not change.
type kind uint8

const (
	kindSubmit kind = iota + 1
	kindComplete
	kindFail
	kindExpire
	kindDue
	kindTimeout
	kindCancel
	kindRetry
	kindRefused
)

// Audit and retention commands. kindAuditFormat also applies to the control shard.
const (
	kindAuditFormat kind = iota + 40
	kindErase
	kindEvict
	kindEvictSettled
	kindRecall
)

const (
	kindClusterInit kind = iota + 64
	kindNodeUp
	kindNodeRemove
	kindAgentRegister
	kindAgentState
	kindAgentDeregister
)

const (
	kindNodeKey kind = iota + 90
	kindFleetRetention
	kindFleetRecords
)

const (
	kindPackPut kind = iota + 100
	kindPackRemove
	kindFleetBind
	kindRuled
)

const (
	kindTokenPut kind = iota + 112
	kindTokenRemove
	kindRekeyBegin
	kindRekeyStep
	kindIdentityPut
	kindIdentityRotate
	kindIdentityState
)

const (
	kindAgentPermit kind = iota + 150
	kindAgentOpinion
)

const (
	kindReserve kind = iota + 120
	kindProlong
	kindUnreserve
	kindReservationsDue
	kindFleetReservations
)

// Pitfall, message and fleet leader commands.
const (
	kindPitfallReport kind = iota + 160
	kindPitfallRemove
	kindMessageSend
	kindMessageRead
	kindMessagesDue
	kindLeaderStand
	kindLeaderResign
	kindLeadersDue
)

// Credential and budget commands.
const (
	kindCredentialPut kind = iota + 180
	kindCredentialRemove
	kindSecretReseal
	kindCallsMade
	kindBudgetPut
	kindBudgetRemove
	kindBudgetDraw
	kindCredentialUpdate
)

// Outlet (outbound destination) commands.
const (
	kindOutletPut kind = iota + 190
	kindOutletRemove
	kindOutletSent
	_
)

// DecodeCommand decodes b, which must hold exactly one command. The result does not alias b.
func DecodeCommand(b []byte) (Command, error) {
	if len(b) > MaxCommandBytes {
		return nil, fmt.Errorf("ledger: command of %d bytes exceeds the limit of %d: %w", len(b), MaxCommandBytes, ErrMalformed)
	}
	r := newReader(b)
	c := newCommand(readHead(&r))
	if r.err == nil && c == nil {
		return nil, fmt.Errorf("ledger: command kind %d is not known: %w", b[1], ErrMalformed)
	}
	if c != nil {
		c.read(&r)
	}
	if err := r.end(); err != nil {
		return nil, fmt.Errorf("ledger: command: %w", err)
	}
	return c, nil
}

// readHead checks the command version and returns the kind.
func readHead(r *reader) kind {
	if v := r.u8(); r.err == nil && v != commandVersion {
		r.fail(fmt.Sprintf("command version %d is not known", v))
	}
	return kind(r.u8())
}

func appendHead(dst []byte, k kind) []byte { return append(dst, commandVersion, uint8(k)) }

// Size limits for text in commands, far above the API's own limits. They bound the size of a record
// regardless of what a node proposes.
const (
	maxNameBytes        = 1 << 10  // fleet, action, target, session, agent, node, caller
	maxKeyBytes         = 4 << 10  // idempotency key
	maxDescriptionBytes = 64 << 10 // description
	maxErrorBytes       = 64 << 10 // error, reason
	maxDetailBytes      = 512      // error text copied into a record
)
