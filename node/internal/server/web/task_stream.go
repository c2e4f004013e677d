package web

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/streams"
)

// streamPreamble makes an EventSource reconnect after half a second instead of three.
const streamPreamble = "retry: 500\n"

// taskStream sends a task's stream as server-sent events.
func (s *server) taskStream(w http.ResponseWriter, r *http.Request) error {
	leave, err := s.endless(r)
	if err != nil {
		return unlessReconnecting(w, r, err)
	}
	defer leave()
	rc, begun := http.NewResponseController(w), false
	in := streams.FollowInput{ID: r.PathValue("id"), After: cmp.Or(r.Header.Get("Last-Event-ID"), r.URL.Query().Get("after"))}
	in.Progress = authn.TicketScope(r.Context()) != ""
	byTicket := hasTicket(r)
	in.Send = func(events []streams.Event) error {
		var b []byte
		if !begun {
			begun, b = true, []byte(streamPreamble)
			beginEvents(w)
		}
		if r.Method == http.MethodHead {
			return io.EOF
		}
		for _, e := range events {
			if byTicket {
				e = e.ForTicket().WithoutCallbackTickets()
			}
			b = fmt.Appendf(b, "id: %s\nevent: %s\ndata: %s\n\n", e.ID, e.Type, e.Data)
		}
		if len(events) == 0 { // no blank line follows: some clients would then forget the last event's ID
			b = append(b, ": alive\n"...)
		}
		if _, err := w.Write(b); err != nil {
			return err
		}
		return rc.Flush()
	}
	_, err = streams.FollowOp.Call(r.Context(), s.table, in)
	switch {
	case err == nil && !begun: // the reader has received the end; this status stops an EventSource
		w.WriteHeader(http.StatusNoContent)
	case !begun:
		return unlessReconnecting(w, r, err)
	case err != nil: // the reader reconnects, and gets the error as a status if it lasts
		writeClosing(w, problem.OfRequest(r.Context(), err))
	}
	return nil
}

func beginEvents(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(http.StatusOK)
}

func writeClosing(w io.Writer, err error) {
	_, _ = fmt.Fprintf(w, ": closed: %s\n", asError(err).Code) // a write error means that the client disconnected
}

// askToReconnect answers an EventSource with an empty stream if err is temporary, because it would give up on an
// error status. It is recognized by the two headers that the standard prescribes.
func askToReconnect(w http.ResponseWriter, r *http.Request, err error) bool {
	if r.Header.Get("Accept") != "text/event-stream" || !strings.Contains(r.Header.Get("Cache-Control"), "no-cache") || asError(err).Retry != api.RetryLater {
		return false
	}
	beginEvents(w)
	_, _ = io.WriteString(w, "retry: 2000\n")
	writeClosing(w, err)
	return true
}

func unlessReconnecting(w http.ResponseWriter, r *http.Request, err error) error {
	if askToReconnect(w, r, err) {
		return nil
	}
	return err
}
