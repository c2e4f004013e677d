package problem

import (
	"context"
	"errors"

	"github.com/quorate/quorate/node/api"
)

var requestInterrupted = declare(entry{
	code: "request_interrupted", status: 503, layer: 2, retry: api.RetrySameKey,
	meaning: "The node began to stop, or the caller closed the connection, before the request finished. A change may have been made.",
	hint:    "retry on another node with the same idempotency key (or epoch)",
})

// OfRequest returns the error to report for a request that failed with err. If ctx has ended,
// the caller may still be listening, and must not get an empty success.
func OfRequest(ctx context.Context, err error) error {
	switch cause := context.Cause(ctx); {
	case cause == nil:
		return err
	case errors.As(cause, new(*api.Error)): // the token was revoked
		return cause
	case errors.As(err, new(*api.Error)):
		return err
	}
	return requestInterrupted.errorf("the request was interrupted before it finished")
}
