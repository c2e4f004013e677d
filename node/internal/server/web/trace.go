package web

import (
	"net/http"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// traced makes the W3C Trace Context of a request the default for the tasks that it submits.
func traced(r *http.Request) *http.Request {
	parent := r.Header["Traceparent"]
	if len(parent) != 1 || r.Method != http.MethodPost {
		return r
	}
	return r.WithContext(api.WithTracestate(api.WithTraceparent(r.Context(), parent[0]), strings.Join(r.Header["Tracestate"], ",")))
}

func withTrace(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(w, traced(r)) })
}
