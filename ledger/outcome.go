package ledger

import "fmt"

// Outcome is the result of applying a command.
type Outcome struct {
	Code     Code
	ID       TaskID // the affected task; for a replayed Submit, the existing task
	State    State  // the task's state after the command
	Epoch    uint64 // the task's epoch after the command
	Replayed bool   // the command was a duplicate and changed nothing
	Detail   string // human-readable explanation
}

const outcomeVersion = 1

// Append writes the outcome's encoding: version u8, code u8, state u8,
// replayed u8, ID 16 bytes, epoch, detail.
func (o Outcome) Append(dst []byte) []byte {
	dst = append(dst, outcomeVersion, uint8(o.Code), uint8(o.State))
	dst = append(appendBool(dst, o.Replayed), o.ID[:]...)
	return appendString(appendUint(dst, o.Epoch), o.Detail)
}

// DecodeOutcome decodes the output of [Outcome.Append].
func DecodeOutcome(b []byte) (Outcome, error) {
	var o Outcome
	r := newReader(b)
	if v := r.u8(); r.err == nil && v != outcomeVersion {
		r.fail(fmt.Sprintf("outcome version %d is not known", v))
	}
	o.Code, o.State, o.Replayed = Code(r.u8()), State(r.u8()), r.bool()
	r.fixed(o.ID[:])
	o.Epoch, o.Detail = r.uint(), r.string()
	if err := r.end(); err != nil {
		return Outcome{}, fmt.Errorf("ledger: outcome: %w", err)
	}
	return o, nil
}
