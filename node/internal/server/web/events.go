package web

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/problem"
)

// events streams audit records as server-sent events. An event's name is the record's verb, and its
// ID is the position to resume from.
func (s *server) events(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	req := api.EventRequest{After: r.Header.Get("Last-Event-ID"), Filter: api.AuditFilter{AgentID: q.Get("agent_id"), Verb: q.Get("verb"),
		TaskID: q.Get("task_id"), FleetID: q.Get("fleet_id"), SessionID: q.Get("session_id"), Shard: -1}}
	if from := q.Get("from"); req.After == "" && from != "" {
		if from != "start" {
			return problem.BadParameter.Errorf("from=%s is not valid: use from=start, or omit it", excerpt([]byte(from)))
		}
		req.After = from
	}
	leave, err := s.endless(r)
	if err != nil {
		return err
	}
	defer leave()
	rc := http.NewResponseController(w)
	begun := false
	begin := func(id string) {
		begun = true
		w.Header().Set("Content-Type", "text/event-stream")
		w.WriteHeader(http.StatusOK)
		_, _ = fmt.Fprint(w, ": events follow\n")
		if req.After == "" {
			_, _ = fmt.Fprintf(w, "id: %s\n", id) // lets the client resume before the first event
		}
		_, _ = fmt.Fprint(w, "\n")
		_ = rc.Flush()
	}
	_, err = audit.EventsOp.Call(r.Context(), s.table, audit.EventsInput{EventRequest: req, Ready: begin, Each: func(ev api.Event) error {
		if ev.ID == "" {
			if _, err := fmt.Fprintf(w, ": alive\nid: %s\n\n", ev.Next); err != nil {
				return err
			}
			return rc.Flush()
		}
		b, err := json.Marshal(ev.Record)
		if err != nil {
			return err
		}
		if _, err = fmt.Fprintf(w, "id: %s\nevent: %s\ndata: %s\n\n", ev.ID, ev.Record.Verb, b); err != nil {
			return err
		}
		return rc.Flush()
	}})
	if err == nil || !begun {
		return err
	}
	b, _ := json.Marshal(asError(err)) // cannot fail
	_, _ = fmt.Fprintf(w, "event: end\ndata: %s\n\n", b)
	_ = rc.Flush()
	return nil
}
