package scenarios

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/node/api"
)

// The usage that the origin reports for each call.
const (
	callTokens   = 1000 // of output
	audioSeconds = 30
)

const (
	chatPath  = "/v1/chat/completions"
	audioPath = "/v1/audio/transcriptions"
	mcpPath   = "/mcp"
	// brokenPath closes the connection without a response.
	brokenPath = "/broken"
)

// origin is the model provider and the MCP server behind the scripts' credentials. It is safe for concurrent use.
type origin struct {
	url string

	mu sync.Mutex // guards served
	// served has the distinct labels of the requests, by the secret of their credential. Faults repeat requests, so
	// their number means nothing.
	served map[string][]string
}

// originRequest has the members of a model call and of an MCP request. The label of a model call is its user, and that
// of an MCP request is its tool or else its method.
type originRequest struct {
	User        string `json:"user"`
	ServiceTier string `json:"service_tier"`
	Method      string `json:"method"`
	Params      struct {
		Name string `json:"name"`
	} `json:"params"`
}

func (o *origin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == brokenPath {
		panic(http.ErrAbortHandler)
	}
	w.Header().Set("Content-Type", "application/json")
	if r.URL.Path == audioPath {
		fmt.Fprintf(w, `{"text":"hello","usage":{"type":"duration","seconds":%d}}`, audioSeconds)
		return
	}
	var request originRequest
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	o.record(r.Header.Get("X-Api-Key"), cmp.Or(request.User, request.Params.Name, request.Method))
	if r.URL.Path == mcpPath {
		fmt.Fprint(w, `{"jsonrpc":"2.0","id":1,"result":{"content":[],"tools":[]}}`)
		return
	}
	fmt.Fprintf(w, `{"model":"mock","service_tier":%q,"choices":[],"usage":{"prompt_tokens":1,"completion_tokens":%d}}`,
		cmp.Or(request.ServiceTier, "default"), callTokens)
}

func (o *origin) record(secret, label string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !slices.Contains(o.served[secret], label) {
		o.served[secret] = append(o.served[secret], label)
	}
}

// servedBy returns the sorted labels of the requests that have reached the origin through a credential.
func (s *scenario) servedBy(credential string) []string {
	o := s.load.origin
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Sorted(slices.Values(o.served[secretOf(credential)]))
}

func secretOf(credential string) string { return "key-of-" + credential }

// ownName returns a name that no other scenario has, and that is valid for a credential and an action.
func (s *scenario) ownName(suffix string) string {
	return strings.ReplaceAll(s.fleet, ".", "-") + "-" + suffix
}

// credential returns a credential of the fleet for the origin.
func (s *scenario) credential(suffix string, prices ...string) api.NewCredential {
	name := s.ownName(suffix)
	return api.NewCredential{Name: name, FleetID: s.fleet, Origin: s.load.origin.url, Header: "X-Api-Key: @-", Secret: secretOf(name),
		Allow: []string{"POST /**"}, While: api.WhileRegistered, Prices: prices}
}

// putModel stores the credential of a model, and returns its name.
func (s *scenario) putModel(prices ...string) string {
	return must(s.admin.PutCredential(s.ctx, s.credential("model", prices...))).Name
}

// putTools stores the credential of an MCP server, and returns its name.
func (s *scenario) putTools(suffix string) string {
	credential := s.credential(suffix)
	credential.MCP = true
	return must(s.admin.PutCredential(s.ctx, credential)).Name
}

// chat returns the body of a model call. tier may be empty.
func chat(label, tier string) string {
	body := map[string]any{"model": "mock", "max_tokens": callTokens, "messages": []string{}, "user": label}
	if tier != "" {
		body["service_tier"] = tier
	}
	return text(jsonOf(body))
}

func mcpRequest(method string) string {
	return fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":%q,"params":{}}`, method)
}

func toolCall(tool string) string {
	return fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q}}`, tool)
}
