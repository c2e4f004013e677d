package api

import (
	"context"
	"slices"

	"github.com/quorate/quorate/node/internal/pattern"
)

// Caller identifies the sender of a request.
type Caller struct {
	Name  string // person, program or agent, as recorded in the ledger
	Known string // source of Name; one of the Known constants
	Roles []string
	Fleet string // fleet that the caller is restricted to; empty means any
	// Agents lists the agent IDs that the caller may act as. Each may contain * wildcards. An
	// empty list allows any agent.
	Agents []string
	Token  string // ID of the token that authenticated the caller, if any
	// Creators has the admins that the token counts as for separation of duties.
	Creators []string

	hidden func() []string
}

// Hiding returns a copy of the caller that may not access the fleets that hidden returns, in sorted
// order. A node uses it to hide the closed fleets from an agent token without a fleet, even if a
// fleet is closed during a request.
func (c Caller) Hiding(hidden func() []string) Caller {
	c.hidden = hidden
	return c
}

// Hidden returns the sorted names of the fleets that are hidden from the caller by [Caller.Hiding].
// The slice must not be modified.
func (c Caller) Hidden() []string {
	if c.hidden == nil {
		return nil
	}
	return c.hidden()
}

// Confined reports whether there is a fleet that the caller may not access.
func (c Caller) Confined() bool { return c.Fleet != "" || len(c.Hidden()) > 0 }

// Sees reports whether the caller may access a fleet's objects. The empty name is [DefaultFleet].
func (c Caller) Sees(fleet string) bool {
	if fleet == "" {
		fleet = DefaultFleet
	}
	if c.Fleet != "" {
		return c.Fleet == fleet
	}
	_, hidden := slices.BinarySearch(c.Hidden(), fleet)
	return !hidden
}

// Sources of a caller's name.
const (
	KnownAddress     = "address"     // the remote address; the caller gave no name
	KnownClaim       = "claim"       // supplied by the caller and not verified
	KnownCertificate = "certificate" // from the client certificate
	KnownToken       = "token"       // from the token
	KnownSocket      = "socket"      // supplied by a caller with access to the node's data directory
)

// Proven reports whether the name is authenticated. An authenticated name overrides any name in the
// request.
func (c Caller) Proven() bool { return c.Known == KnownCertificate || c.Known == KnownToken }

// SpeaksFor reports whether the caller may act as the given agent.
func (c Caller) SpeaksFor(agentID string) bool {
	return len(c.Agents) == 0 || slices.ContainsFunc(c.Agents, func(p string) bool { return pattern.Match(p, agentID) })
}

type callerKey struct{}

// WithCaller returns a context that carries c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the caller in ctx, or the zero Caller if there is none.
func CallerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}
