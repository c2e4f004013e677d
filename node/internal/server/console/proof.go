package console

import (
	"encoding/json"
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// proof serves the data that a browser needs to verify a record: the inclusion proof up to the
// signed tree head, and the public keys.
func (s *server) proof(w http.ResponseWriter, r *http.Request) {
	answer, err := s.pieces(r)
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		e := problem.From(err)
		w.WriteHeader(e.Status)
		answer = e
	}
	_ = json.NewEncoder(w).Encode(answer) // fails only if the client has disconnected
}

func (s *server) pieces(r *http.Request) (any, error) {
	o := s.table.Named("audit_proof")
	ctx, leave, err := s.enter(r, o)
	if err != nil {
		return nil, err
	}
	defer leave()
	p, err := o.Run(ctx, &ops.Request{Path: func(string) string { return "" }, Query: r.URL.Query(), Body: func() ([]byte, error) { return nil, nil }})
	if err != nil {
		return nil, err
	}
	keys, err := audit.KeysOp.Call(ctx, s.table, ops.None{})
	return map[string]any{"proof": p, "keys": keys}, err
}

// says returns a record's displayed fields as JSON. The script checks that the proven record
// contains them.
func says(r api.Record) string {
	list := []string{}
	for _, s := range []string{r.Verb, r.AgentID, r.Actor, r.Detail, r.Evidence} {
		if s != "" {
			list = append(list, s)
		}
	}
	b, _ := json.Marshal(list) // strings always marshal
	return string(b)
}
