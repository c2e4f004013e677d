package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// DenialRecorder counts and logs the errors that deny a caller access. It ignores other errors, and one that it has
// just recorded.
type DenialRecorder interface {
	Denied(c api.Caller, operation string, err error)
}

type denialsKey struct{}

// WithDenials returns a context in which [Denied] reports to r. The authenticator calls it for every request.
func WithDenials(ctx context.Context, r DenialRecorder) context.Context {
	return context.WithValue(ctx, denialsKey{}, r)
}

// Denied records err if it denies the caller access, and returns it. [Op.Call] and [Table.Permit] call it; a server
// calls it for its own checks.
func Denied(ctx context.Context, operation string, err error) error {
	if err != nil {
		if r, ok := ctx.Value(denialsKey{}).(DenialRecorder); ok {
			r.Denied(api.CallerOf(ctx), operation, err)
		}
	}
	return err
}
