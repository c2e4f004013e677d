package web

import (
	"context"
	"net/http"

	"github.com/quorate/quorate/node/internal/problem"
)

// failIfInterrupted keeps net/http from sending an empty 200 for a handler that gave up because ctx ended. At
// shutdown a token's context ends before the connection's context, so the server calls this for both.
func (s *server) failIfInterrupted(ctx context.Context, w http.ResponseWriter) {
	if r, ok := w.(*reply); ok && !r.wrote && (r.status == 0 || r.status == http.StatusOK) && ctx.Err() != nil {
		s.failRequest(ctx, w, ctx.Err())
	}
}

// failRequest reports err. If the response has already started, failRequest aborts the response so that it
// does not look complete.
func (s *server) failRequest(ctx context.Context, w http.ResponseWriter, err error) {
	if r, ok := w.(*reply); ok && r.status != 0 {
		panic(http.ErrAbortHandler)
	}
	s.fail(w, problem.OfRequest(ctx, err))
}
