package a2a

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/limiter"
)

// Path is the HTTP path of the JSON-RPC endpoint.
const Path = "/a2a"

// Config configures the A2A server.
type Config struct {
	Version string
	Logger  *slog.Logger
	// Gate limits long-lived requests: streams, and messages that wait for a task to finish.
	Gate *limiter.Limiter
	// Authenticator decides which callers see the fleets' skills. If nil, all callers do.
	Authenticator ops.Authenticator
	// Asks reports whether callers need a token.
	Asks func() bool
	// Cluster returns the cluster ID, or zero if it is not known yet. If nil, the card does not
	// identify the cluster.
	Cluster func() [16]byte
	// Upgrading reports whether nodes from before ledger format 4 may serve requests too. If nil, none does.
	Upgrading func() bool
}

type server struct {
	table   *ops.Table
	cfg     Config
	methods map[string]method
}

// New returns a handler that serves the agent card at [CardPath] and JSON-RPC at all other paths.
func New(table *ops.Table, cfg Config) http.Handler {
	s := &server{table, cfg, methods()}
	for _, m := range s.methods {
		for _, name := range m.uses {
			table.Named(name) // panics if there is no such operation
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == a2awire.CardPath {
			s.wellKnown(w, r)
			return
		}
		s.serve(w, r)
	})
}

// method is a JSON-RPC method. Its run function writes a single response or a stream to the call.
type method struct {
	uses []string // operations that the caller must be authorized for
	run  func(s *server, ctx context.Context, c *call, params []byte) error
}

// newMethod builds a method that decodes its parameters into In and calls run.
func newMethod[In any](run func(s *server, ctx context.Context, c *call, in *In) error, uses ...string) method {
	return method{uses: uses, run: func(s *server, ctx context.Context, c *call, params []byte) error {
		in := new(In)
		if len(params) > 0 {
			if e := fastjson.Lenient(a2awire.Canonical(params), in); e != nil {
				return e
			}
		}
		return run(s, ctx, c, in)
	}}
}

// methods maps JSON-RPC method names to their implementations. A package variable would link the whole
// server into the slim build.
func methods() map[string]method {
	return map[string]method{
		"SendMessage":          newMethod((*server).send, "get_task"),
		"SendStreamingMessage": newMethod((*server).stream, "get_task"),
		"GetTask":              newMethod((*server).get, "get_task"),
		"ListTasks":            newMethod((*server).list, "list_tasks", "get_task"),
		"CancelTask":           newMethod((*server).cancel, "cancel"),
		"SubscribeToTask":      newMethod((*server).subscribe, "get_task"),

		"CreateTaskPushNotificationConfig": newMethod((*server).setPush, "submit", "get_task"),
		"GetTaskPushNotificationConfig":    newMethod((*server).getPush, "get_task"),
		"ListTaskPushNotificationConfigs":  newMethod((*server).listPushes, "get_task"),
		"DeleteTaskPushNotificationConfig": newMethod((*server).deletePush, "submit", "get_task"),

		"GetExtendedAgentCard": newMethod((*server).extendedCard, "get_task"),
	}
}

// Methods returns the sorted names of the JSON-RPC methods.
func Methods() []string { return slices.Sorted(maps.Keys(methods())) }

// call holds one request and the state of its response.
type call struct {
	w         http.ResponseWriter
	r         *http.Request
	id        json.RawMessage
	streaming bool // a streaming response has started
	begun     bool // the header of a JSON response has been sent
	gate      *limiter.Limiter
}

// lasts counts the call against the limit on long-lived requests. Call the returned function when done.
func (c *call) lasts() (leave func(), err error) {
	limiter.StopTracking(c.r.Context())
	if c.gate == nil {
		return func() {}, nil
	}
	host := ops.HostOf(c.r.RemoteAddr)
	return c.gate.Enter(host, c.r.Header.Get("X-Quorate-Actor"))
}

type envelope struct {
	JSONRPC string          `json:"jsonrpc"`
	ID      json.RawMessage `json:"id"`
	Result  any             `json:"result,omitempty"`
	Error   *rpcError       `json:"error,omitempty"`
}

// respond writes a successful response.
func (c *call) respond(result any) error {
	b, err := json.Marshal(envelope{JSONRPC: "2.0", ID: c.id, Result: result})
	if err != nil {
		return err
	}
	c.w.Header().Set("Content-Type", "application/json")
	_, _ = c.w.Write(append(b, '\n')) // the client may have disconnected
	return nil
}

// keepAlive sends white space ahead of a JSON response, so that a proxy does not time out.
func (c *call) keepAlive() {
	c.begun = true
	c.w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(c.w, "\n") // a disconnect cancels the request's context
	_ = http.NewResponseController(c.w).Flush()
}

// sendUpdate sends one update on a stream.
func (c *call) sendUpdate(u *a2awire.Update) error {
	b, err := json.Marshal(envelope{JSONRPC: "2.0", ID: c.id, Result: u})
	if err != nil {
		return err
	}
	return c.event("data: " + string(b))
}

// event writes and flushes one server-sent event.
func (c *call) event(line string) error {
	if !c.streaming {
		c.streaming = true
		c.w.Header().Set("Content-Type", "text/event-stream")
	}
	if _, err := io.WriteString(c.w, line+"\n\n"); err != nil {
		return err
	}
	return http.NewResponseController(c.w).Flush()
}

// fail writes an error response. On a stream, the error is the last event.
func (c *call) fail(err error) {
	e := problem.From(err)
	b, _ := json.Marshal(envelope{JSONRPC: "2.0", ID: c.id, Error: rpcErrorOf(e)}) // cannot fail: plain fields
	if c.streaming {
		_ = c.event("data: " + string(b))
		return
	}
	c.w.Header().Set("Content-Type", "application/json")
	if e.Status == http.StatusForbidden && !c.begun {
		c.w.WriteHeader(e.Status)
	} else if e.Code == "quota_exceeded" { // other limits may apply after the task was created, but a 429 promises that nothing was done
		c.w.Header().Set("Retry-After", strconv.Itoa(max((e.After+999)/1000, 1)))
		c.w.WriteHeader(e.Status)
	}
	_, _ = c.w.Write(append(b, '\n'))
}

func (s *server) serve(w http.ResponseWriter, r *http.Request) {
	c := &call{w: w, r: r, id: json.RawMessage("null"), gate: s.cfg.Gate}
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	if err := s.do(r.Context(), c); err != nil {
		c.fail(problem.OfRequest(r.Context(), err))
	}
}

// do reads a request and runs its method.
func (s *server) do(ctx context.Context, c *call) error {
	body, err := io.ReadAll(c.r.Body)
	if tooLarge := new(http.MaxBytesError); errors.As(err, &tooLarge) {
		return problem.BodyTooLarge("the body", tooLarge.Limit)
	} else if err != nil {
		return problem.UnreadableBody.Errorf("%v", err)
	}
	var req struct {
		JSONRPC string          `json:"jsonrpc"`
		ID      json.RawMessage `json:"id"`
		Method  string          `json:"method"`
		Params  json.RawMessage `json:"params"`
	}
	if f := text.JSON(body); f != nil {
		if kind := c.r.Header.Get("Content-Type"); kind != "" && !strings.Contains(kind, "json") {
			return problem.RPCContentType.Errorf("the body is not JSON, and has the content type %s", text.Header(kind, 64))
		}
		return problem.MalformedJSON.Errorf("at %v", f)
	}
	if e := fastjson.Lenient(body, &req); e != nil {
		return problem.BadRPC.Errorf("%s", e.Detail)
	}
	if len(req.ID) == 0 || strings.ContainsRune("{[tf", rune(req.ID[0])) {
		return problem.BadRPC.Errorf("id must be a string or a number")
	}
	c.id = req.ID
	if req.JSONRPC != "2.0" {
		return problem.BadRPC.Errorf("jsonrpc is %.16q; must be 2.0", req.JSONRPC)
	}
	if v := requestVersion(cmp.Or(c.r.Header.Get("A2A-Version"), c.r.URL.Query().Get("A2A-Version")), req.Method); v != a2awire.Version {
		return problem.RPCVersion.Errorf("unsupported A2A version %s; use %s", text.Header(v, 16), a2awire.Version)
	}
	m, ok := s.methods[req.Method]
	if !ok {
		return problem.UnknownRPCMethod.Errorf("there is no method %s", text.Header(req.Method, 64))
	}
	if err := s.table.Permit(ctx, m.uses...); err != nil {
		return err
	}
	return m.run(s, ctx, c, req.Params)
}

// requestVersion returns the request's protocol version as major.minor. If there is no version header, it
// returns 0.3 for a method name with a slash and [Version] for any other name.
func requestVersion(header, method string) string {
	major, rest, _ := strings.Cut(header, ".")
	minor, _, _ := strings.Cut(rest, ".")
	switch {
	case header != "":
		return major + "." + minor
	case strings.Contains(method, "/"):
		return "0.3"
	}
	return a2awire.Version
}

// rpcError is a JSON-RPC error object.
type rpcError struct {
	Code    int      `json:"code"`
	Message string   `json:"message"`
	Data    []detail `json:"data,omitempty"`
}

// detail is a google.rpc.ErrorInfo.
type detail struct {
	Type     string            `json:"@type"`
	Reason   string            `json:"reason"`
	Domain   string            `json:"domain"`
	Metadata map[string]string `json:"metadata,omitempty"`
}

// a2aErrors maps Quorate error codes to the codes and reasons that A2A defines.
var a2aErrors = map[string]struct {
	code   int
	reason string
}{
	"malformed_json":        {-32700, ""},
	"bad_rpc":               {-32600, ""},
	"unknown_rpc_method":    {-32601, ""},
	"task_not_found":        {-32001, "TASK_NOT_FOUND"},
	"bad_task_id":           {-32001, "TASK_NOT_FOUND"},
	"no_push_configuration": {-32001, "TASK_NOT_FOUND"},
	"not_cancelable":        {-32002, "TASK_NOT_CANCELABLE"},
	"rpc_unsupported":       {-32004, "UNSUPPORTED_OPERATION"},
	"rpc_content_type":      {-32005, "CONTENT_TYPE_NOT_SUPPORTED"},
	"rpc_version":           {-32009, "VERSION_NOT_SUPPORTED"},
}

func rpcErrorOf(e *api.Error) *rpcError {
	f := &rpcError{Code: -32602, Message: e.Detail}
	d := detail{Type: "type.googleapis.com/google.rpc.ErrorInfo", Reason: strings.ToUpper(e.Code), Domain: "quorate.dev",
		Metadata: map[string]string{"code": e.Code, "layer": strconv.Itoa(e.Layer), "retry": string(e.Retry)}}
	if p, ok := a2aErrors[e.Code]; ok {
		if f.Code = p.code; p.reason != "" {
			d.Reason, d.Domain = p.reason, "a2a-protocol.org"
		}
	} else if e.Status == http.StatusForbidden {
		f.Code = -32000
	} else if e.Status >= 500 || e.Status == http.StatusTooManyRequests {
		f.Code = -32603
	}
	if e.Hint != "" {
		d.Metadata["hint"] = e.Hint
	}
	f.Data = []detail{d}
	return f
}
