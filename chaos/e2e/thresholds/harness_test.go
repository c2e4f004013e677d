//go:build e2e

package thresholds

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// hangTimeout ends a case that hangs. No case measures time.
const hangTimeout = 2 * time.Minute

type object = map[string]any

// cluster is a running cluster with TLS and an administrator's token. Its cases run one at a time.
type cluster struct {
	config client.Config
	http   *http.Client
	users  int
}

func startCluster(t *testing.T, binary string, p profile) *cluster {
	nodes, err := proc.Start(t.Context(), proc.Config{Binary: binary, Nodes: p.nodes, Shards: -1, Args: p.args, Secure: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nodes.Close)
	config, err := nodes.Client(t.Context(), "tester", "admin")
	if err != nil {
		t.Fatal(err)
	}
	// Over HTTP/1.1, the early rejection of a large body can reach the client as a write error.
	transport := &http.Transport{TLSClientConfig: config.TLS.Clone(), ForceAttemptHTTP2: true}
	t.Cleanup(transport.CloseIdleConnections)
	return &cluster{config: config, http: &http.Client{Transport: transport}}
}

// user makes the requests of one try. Its name is unique, and names its agent, action and resources.
type user struct {
	t       *testing.T
	ctx     context.Context
	cluster *cluster
	name    string
	url     string
	token   string
}

// newUser rotates over the nodes, so that some requests are forwarded to a shard's leader.
func (c *cluster) newUser(t *testing.T) *user {
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	t.Cleanup(cancel)
	c.users++
	url := c.config.URLs[c.users%len(c.config.URLs)]
	return &user{t: t, ctx: ctx, cluster: c, name: fmt.Sprint("user", c.users), url: url, token: c.config.Token}
}

// must ends the case after an error that is unrelated to its threshold.
func (u *user) must(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatalf("%.400v", err)
	}
}

func (u *user) request(method, path, contentType string, body io.Reader) *http.Request {
	req, err := http.NewRequestWithContext(u.ctx, method, u.url+path, body)
	u.must(err)
	req.Header.Set("Authorization", "Bearer "+u.token)
	req.Header.Set("Content-Type", contentType)
	return req
}

// send returns the response body, or an *api.Error for a rejection.
func (u *user) send(req *http.Request) ([]byte, error) {
	resp, err := u.cluster.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode < 300 {
		return body, err
	}
	rejection := new(api.Error)
	if json.Unmarshal(body, rejection) != nil || rejection.Code == "" {
		return nil, fmt.Errorf("%s: %s", resp.Status, body)
	}
	return nil, rejection
}

func (u *user) encode(v any) []byte {
	b, err := json.Marshal(v)
	u.must(err)
	return b
}

// call sends in as JSON, and decodes the response into out unless that is nil.
func (u *user) call(method, path string, in, out any) error {
	body, err := u.send(u.request(method, path, "application/json", bytes.NewReader(u.encode(in))))
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(body, out)
}

// finds returns an error unless the response to a GET contains want.
func (u *user) finds(path, want string) error {
	body, err := u.send(u.request("GET", path, "", nil))
	u.must(err)
	if !bytes.Contains(body, []byte(want)) {
		return fmt.Errorf("GET %s lacks the %d bytes that were stored; it has %d bytes: %s", path, len(want), len(body), body)
	}
	return nil
}

// stores posts in, and then looks for want at readPath.
func (u *user) stores(path string, in object, readPath, want string) error {
	if err := u.call("POST", path, in, nil); err != nil {
		return err
	}
	return u.finds(readPath, want)
}

func (u *user) spec() object { return object{"action": u.name, "target": "x"} }

func (u *user) register(agent string) {
	u.must(u.call("POST", "/v1/agents/register", object{"agent_id": agent, "capabilities": []string{u.name + ":x"}}, nil))
}

// lease is a task that the user's agent holds.
type lease struct {
	id, path, agent string
	epoch           uint64
}

func (u *user) lease() lease {
	u.register(u.name)
	spec := u.spec()
	spec["lease_seconds"] = 3600
	u.must(u.call("POST", "/v1/tasks", spec, nil))
	var got api.Leases
	for len(got.Tasks) == 0 {
		u.must(u.call("POST", "/v1/leases", object{"agent_id": u.name, "wait_seconds": 30}, &got))
	}
	task := got.Tasks[0]
	return lease{id: task.TaskID, path: "/v1/tasks/" + task.TaskID, agent: u.name, epoch: task.Epoch}
}

// with adds the lease's agent and epoch to a request.
func (l lease) with(fields object) object {
	fields["agent_id"] = l.agent
	fields["epoch"] = l.epoch
	return fields
}

// text returns n characters that s2 cannot compress, and that need no escaping. They depend only on n.
func text(n int) string {
	const alphabet = "abcdefghijklmnopqrstuvwxyz234567"
	random := rand.NewPCG(uint64(n), 0)
	b := make([]byte, n)
	for i := range b {
		b[i] = alphabet[random.Uint64()%32]
	}
	return string(b)
}

// value returns a string whose JSON encoding has n bytes.
func value(n int) string { return text(n - len(`""`)) }

// compressible is like value, but repeats one character.
func compressible(n int) string { return strings.Repeat("a", n-len(`""`)) }
