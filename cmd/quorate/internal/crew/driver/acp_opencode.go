package driver

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	acp "github.com/coder/acp-go-sdk"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
)

const (
	opencodePoll    = 2 * time.Second
	opencodeTimeout = 10 * time.Second
	// opencodeRetries is the number of short retries after which a limit is reported.
	opencodeRetries = 4
	// maxOpencodeResponse limits a response from opencode's HTTP server.
	maxOpencodeResponse = 1 << 20
)

// opencodePermission returns the rules that make opencode ask. By default it allows every tool.
// "*_*" matches MCP tools. Subagents (task) are denied, because ACP carries neither their permission
// requests nor their cost. The user's rules for commands stay in force.
func opencodePermission(review bool) string {
	if review {
		return `{"edit":"deny","bash":"deny","task":"deny","webfetch":"deny","websearch":"deny","*_*":"ask"}`
	}
	return `{"edit":"ask","task":"deny","webfetch":"deny","websearch":"deny","*_*":"ask"}`
}

// keepOpencodeRules puts the rules from the user's OPENCODE_PERMISSION before ours, which then win.
func keepOpencodeRules(theirs, ours string) string {
	var rules map[string]json.RawMessage
	if json.Unmarshal([]byte(theirs), &rules) != nil || len(rules) == 0 {
		return ours
	}
	return strings.TrimSuffix(strings.TrimSpace(theirs), "}") + "," + ours[1:]
}

// opencodeServer is the HTTP server that `opencode acp` always starts. Over ACP, opencode reports its
// cost only after a turn, and says nothing while it waits for the end of a usage limit.
type opencodeServer struct {
	url, dir, password string
}

// prepareOpencode completes the description of opencode's process. If listen is true, it chooses
// the server's address. Otherwise, or without a loopback interface, it returns nil.
func prepareOpencode(spec *proc.Spec, listen bool) *opencodeServer {
	const variable = "OPENCODE_CONFIG_CONTENT"
	if config, ok := continueOnDeny(proc.Getenv(spec.Env, variable)); ok {
		spec.Env = withEnv(spec.Env, variable+"="+config)
	}
	if !listen {
		return nil
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil
	}
	defer l.Close()
	s := &opencodeServer{url: "http://" + l.Addr().String(), dir: spec.Dir, password: rand.Text()}
	spec.Args = append(spec.Args, "--hostname=127.0.0.1", "--port="+strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
	spec.Env = withEnv(spec.Env, "OPENCODE_SERVER_USERNAME=opencode", "OPENCODE_SERVER_PASSWORD="+s.password)
	return s
}

// continueOnDeny adds a setting to inline configuration. Without it, opencode ends its turn at the
// first denied request, as if the work were finished.
func continueOnDeny(config string) (string, bool) {
	// Members keep their bytes, because the order of permission rules matters.
	all, experimental := map[string]json.RawMessage{}, map[string]json.RawMessage{}
	if config != "" && (json.Unmarshal([]byte(config), &all) != nil || all == nil) {
		return "", false
	}
	if raw, ok := all["experimental"]; ok && (json.Unmarshal(raw, &experimental) != nil || experimental == nil) {
		return "", false
	}
	experimental["continue_loop_on_deny"] = json.RawMessage("true")
	all["experimental"], _ = json.Marshal(experimental) // the members are valid JSON
	b, err := json.Marshal(all)
	return string(b), err == nil
}

// watch reports a session's cost until ctx ends, and stops the turn at a usage limit.
func (s *opencodeServer) watch(ctx context.Context, id acp.SessionId, cost *acpCost, stop context.CancelCauseFunc) {
	client := &http.Client{Timeout: opencodeTimeout, Transport: &http.Transport{DisableKeepAlives: true}} // no proxy
	for {
		if !ctxtime.Sleep(ctx, opencodePoll) {
			return
		}
		var status map[acp.SessionId]opencodeStatus
		s.get(ctx, client, "/session/status", &status)
		var session struct{ Cost float64 }
		if s.get(ctx, client, "/session/"+url.PathEscape(string(id)), &session); session.Cost > 0 {
			cost.report(acp.Cost{Amount: session.Cost, Currency: "USD"}, true)
		}
		if limit := status[id].limit(time.Now()); limit != nil {
			stop(limit)
		}
	}
}

// get leaves v empty on failure. The silence timeout then ends a turn that waits at a limit.
func (s *opencodeServer) get(ctx context.Context, client *http.Client, path string, v any) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+path+"?directory="+url.QueryEscape(s.dir), nil)
	if err != nil {
		return
	}
	req.SetBasicAuth("opencode", s.password)
	resp, err := client.Do(req)
	if err != nil {
		return
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		_ = json.NewDecoder(io.LimitReader(resp.Body, maxOpencodeResponse)).Decode(v)
	}
}

// opencodeStatus is the state of a session.
type opencodeStatus struct {
	Type    string
	Attempt int
	Message string
	Next    float64 // time of the next attempt, in ms
}

// limit returns the usage limit for which the session waits, or nil.
func (s opencodeStatus) limit(now time.Time) *acpLimit {
	next, reason := time.UnixMilli(int64(s.Next)), "the model's provider reported a limit: "+shortLine(s.Message)
	switch wait := next.Sub(now); {
	case s.Type != "retry":
	case wait > maxRetryWait: // without a Retry-After header, opencode waits for less
		return &acpLimit{reason, plausibleReset(next, now)}
	case s.Attempt >= opencodeRetries && acpErrorStatus(0, s.Message) == Limited:
		return &acpLimit{reason: reason}
	}
	return nil
}
