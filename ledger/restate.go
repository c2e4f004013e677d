package ledger

import "fmt"

// Restate replaces the context of a self-performed task that has not started. The context describes
// what the agent will run, so earlier approvals are discarded. Since format 2.
type Restate struct {
	ID          TaskID
	Was         [32]byte // RequestHash of the request that it replaces
	RequestHash [32]byte
	Context     []byte // JSON
}

func (*Restate) kind() kind { return kindRestate }

// Append implements Command.
func (c *Restate) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindRestate), c.ID[:]...)
	return appendBytes(append(append(dst, c.Was[:]...), c.RequestHash[:]...), c.Context)
}

func (c *Restate) read(r *reader) {
	r.fixed(c.ID[:])
	r.fixed(c.Was[:])
	r.fixed(c.RequestHash[:])
	c.Context = r.bytes()
}

func (t *Tasks) restate(c *Restate) Outcome {
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return Outcome{Code: NotFound, ID: c.ID}
	case e.request == c.RequestHash:
		return e.outcome(OK, true)
	case e.x == nil || !e.x.Terms.Self || e.request != c.Was || e.state != StateSubmitted && e.state != StateAwaitingApproval && e.state != StateReady:
		return e.outcome(BadState, false)
	}
	s, err := decodeSpec(e.spec)
	if err != nil {
		panic(fmt.Sprintf("ledger: invariant: task %s in memory: %v", e.id, err))
	}
	s.Context = c.Context
	spec := s.Append(nil)
	t.slab.bytes += len(spec) - len(e.spec)
	e.spec, e.request, e.x.Approvals = spec, c.RequestHash, nil
	t.dropField(e, slotContext)
	t.storeSpecFields(e)
	t.rec = Record{Verb: VerbDeclare, Actor: s.SubmittedBy, RequestDigest: c.RequestHash, ParamsDigest: digest(t.field(e, slotInput, s.Input)), Detail: "says what it runs, and is approved anew"}
	t.move(i, e, t.waitingState(e), false)
	return e.outcome(OK, false)
}
