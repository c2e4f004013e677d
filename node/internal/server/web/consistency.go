package web

import (
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// consistency is the query parameter that selects a read's consistency level.
const consistency = "consistency"

// consistent applies the consistency parameter to r and sets the response header.
func consistent(w http.ResponseWriter, r *http.Request) (*http.Request, error) {
	q := r.URL.Query()
	word := q.Get(consistency)
	switch {
	case !q.Has(consistency) || word == api.Linearizable && len(q[consistency]) == 1:
		word = api.Linearizable
	case word == api.Stale && len(q[consistency]) == 1:
		r = r.WithContext(api.WithStale(r.Context()))
	default:
		return r, problem.BadParameter.Errorf("%s=%s is not valid", consistency, excerpt([]byte(word))).WithHint("use %s or %s, and give the parameter only once", api.Linearizable, api.Stale)
	}
	w.Header().Set(api.ConsistencyHeader, word)
	return r, nil
}

var consistencyWords = map[string]any{"type": "string", "enum": []string{api.Linearizable, api.Stale}, "default": api.Linearizable}

var consistencyParameter = map[string]any{"name": consistency, "in": "query", "schema": consistencyWords,
	"description": "linearizable reflects every write acknowledged before the request. stale is served from the responding node's replica, " +
		"immediately and even without a quorum, and may lag."}

var consistencyHeader = map[string]any{api.ConsistencyHeader: map[string]any{"schema": consistencyWords,
	"description": "Consistency level of the response."}}
