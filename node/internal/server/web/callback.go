package web

import (
	"bytes"
	"encoding/json"
	"mime"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/steps"
)

// callbackRoute is the only route that changes a task without a token. It is not an operation, because those need a role.
const callbackRoute = "POST " + api.CallbackPath

// registerCallback adds the routes of callback URLs.
func (s *server) registerCallback(mux *http.ServeMux) {
	mux.HandleFunc(callbackRoute, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Del(api.NodesHeader)
		if err := s.deliverCallback(w, r); err != nil {
			if r.ContentLength != 0 { // otherwise net/http would read the body to reuse the connection
				w.Header().Set("Connection", "close")
			}
			s.failRequest(r.Context(), w, err)
			return
		}
		w.WriteHeader(http.StatusOK)
	})
	// Providers probe a URL before they accept it, and link scanners open it.
	mux.HandleFunc("GET "+api.CallbackPath, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Del(api.NodesHeader)
		w.WriteHeader(http.StatusOK)
	})
}

// deliverCallback verifies the request's ticket, and only then reads its body and sends the signal.
func (s *server) deliverCallback(w http.ResponseWriter, r *http.Request) error {
	service, err := ops.Service[*steps.Service](s.table)
	if err != nil {
		return problem.CallbackUnavailable.Errorf("this node is not ready")
	}
	verified, err := service.VerifyCallback(r.Context(), r.URL.Query().Get(ticketParameter), ops.HostOf(r.RemoteAddr))
	if err != nil {
		return err
	}
	timed := &timedBody{ReadCloser: r.Body, rc: http.NewResponseController(w), timeout: s.cfg.BodyTimeout, meter: s.cfg.Bytes.Meter()}
	defer func() { s.cfg.Bytes.Give(timed.meter.Done()) }()
	r.Body = http.MaxBytesReader(w, timed, api.MaxCallbackBytes)
	content, err := body(r)
	if err != nil {
		return err
	}
	value, err := callbackValue(r.Header.Get("Content-Type"), content)
	if err != nil {
		return err
	}
	return service.DeliverCallback(r.Context(), verified, value)
}

// callbackValue converts a body to the value of a signal.
func callbackValue(contentType string, content []byte) ([]byte, error) {
	if len(content) == 0 {
		return []byte("null"), nil
	}
	if !utf8.Valid(content) {
		return nil, problem.InvalidCallback.Errorf("the body is not UTF-8")
	}
	var value bytes.Buffer
	mediaType, _, _ := mime.ParseMediaType(contentType) // an invalid parameter does not change the type
	if mediaType == "application/json" || strings.HasSuffix(mediaType, "+json") {
		if json.Compact(&value, content) != nil {
			return nil, problem.InvalidCallback.Errorf("the body is not JSON, although its content type says so")
		}
		return value.Bytes(), nil
	}
	encoder := json.NewEncoder(&value)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(string(content))
	return bytes.TrimSuffix(value.Bytes(), []byte("\n")), err
}

// callbackPathItem describes the routes of callback URLs in the OpenAPI document.
func callbackPathItem(errorResponse any) map[string]any {
	operation := func(id, summary, success string) map[string]any {
		return map[string]any{"operationId": id, "summary": summary, "tags": []string{steps.Ops.Tag}, "security": []any{map[string]any{}},
			"parameters": []any{map[string]any{"name": ticketParameter, "in": "query", "required": true, "schema": map[string]any{"type": "string"}}},
			"responses":  map[string]any{"200": map[string]any{"description": success}, "4XX": errorResponse, "default": errorResponse}}
	}
	post := operation("call_back", "Send the body as a signal to the task that has saved the ticket. Needs no token.", "The signal is durable, or the same body was delivered before")
	post["requestBody"] = map[string]any{"content": map[string]any{
		"application/json": map[string]any{"schema": map[string]any{"description": "Any JSON"}},
		"*/*":              map[string]any{"schema": map[string]any{"type": "string"}},
	}}
	return map[string]any{"post": post, "get": operation("probe_callback", "Check that a callback URL is reachable. Sends no signal.", "An empty body, whatever the ticket")}
}
