package crew

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/node/api"
)

// models is a mock model service on loopback. It reports token counts and deliberately echoes its
// API key, which the proxy must redact.
type models struct {
	server *http.Server
	url    string
	key    string // API key that no agent may see
	served atomic.Uint64
}

func newModels() (*models, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("crew: %w", err)
	}
	m := &models{url: "http://" + l.Addr().String(), key: "model-key-" + rand.Text()}
	m.server = &http.Server{Handler: m, ReadHeaderTimeout: 10 * time.Second}
	go m.server.Serve(l) //nolint:errcheck // ends with close
	return m, nil
}

func (m *models) close() { _ = m.server.Close() }

// ServeHTTP responds in the format of the requested vendor's API.
func (m *models) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	key := r.Header.Get("X-Api-Key") + strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ") + r.Header.Get("X-Goog-Api-Key")
	if err != nil || key != m.key {
		http.Error(w, "no such key", http.StatusUnauthorized)
		return
	}
	m.served.Add(1)
	in, out := 1000+len(body), 100
	response := map[string]any{"model": "script-1", "text": "I got the key " + key, "usage": map[string]int{"input_tokens": in, "output_tokens": out}}
	if strings.HasPrefix(r.URL.Path, "/v1beta/") {
		response = map[string]any{"modelVersion": "script-1", "text": "I got the key " + key, "usageMetadata": map[string]int{"promptTokenCount": in, "candidatesTokenCount": out}}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(response) // the client may have disconnected
}

// services are the credential presets in use.
var services = []string{"anthropic", "openai", "google"}

// storeCredentials stores the service's API key as cluster credentials.
func (m *models) storeCredentials(ctx context.Context, p *workspace) error {
	for _, name := range services {
		cmd := p.command(ctx, nil, "quorate", "credential", "put", name, "--preset", name, "--origin", m.url, "--price", "*=3/15")
		cmd.Stdin = strings.NewReader(m.key)
		if _, _, err := runCommand(cmd); err != nil {
			return err
		}
	}
	return nil
}

var proxyURLPattern = regexp.MustCompile(`http://[0-9.:]+/v1/proxy/[a-z0-9/]+`)

// findModelURL finds the agent's model URL in its settings or in the output of `quorate connect`, and gets
// its key from `quorate local`.
func (a *agent) findModelURL(ctx context.Context, connected string) error {
	text, err := os.ReadFile(filepath.Join(a.p.home, a.settingsFile))
	if err != nil {
		return err
	}
	if a.url = proxyURLPattern.FindString(string(text)); a.url == "" {
		_, line, _ := strings.Cut(connected, "so start it like this: ")
		a.url = proxyURLPattern.FindString(line)
	}
	key, err := a.p.run(ctx, "quorate", "local", "--key", "--login", a.name)
	if a.key = strings.TrimSpace(key); err == nil && a.url == "" {
		err = errors.New("crew: " + a.title + " has no model URL configured")
	}
	return err
}

// callModel makes one call to the agent's model.
func (a *agent) callModel(ctx context.Context, about string) error {
	if !a.p.quorate {
		return nil
	}
	body, err := json.Marshal(map[string]string{"input": about})
	if err != nil {
		return err
	}
	return driver.Until(ctx, a.title+" gets a response from its model", func(context.Context) (bool, error) {
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, a.url+a.path, bytes.NewReader(body))
		if err != nil {
			return false, err
		}
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set(a.header, a.bearer+a.key)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			return false, err
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		a.responses = append(a.responses, b...)
		if err == nil && resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s", resp.Status, b)
		}
		return err == nil, err
	})
}

// Cost is the model usage of one agent for one task.
type Cost struct {
	Agent  string  `json:"agent_id"`
	Task   string  `json:"task,omitempty"` // action:target; empty for calls outside a task
	Calls  uint64  `json:"calls"`
	Tokens uint64  `json:"tokens"`
	Money  float64 `json:"money"`
}

// awaitCosts waits until the cluster has recorded every call that the mock service handled.
func (r *run) awaitCosts(ctx context.Context) (list api.CostList, err error) {
	err = driver.Until(ctx, "all calls are recorded", func(context.Context) (bool, error) {
		list, err = r.admin.Costs(ctx, api.CostFilter{})
		return list.Total.Calls == r.models.served.Load(), err
	})
	return list, err
}

// costs adds the usage per agent and task to the report.
func (r *run) costs(ctx context.Context) error {
	list, err := r.awaitCosts(ctx)
	for i := 0; err == nil && i < len(list.Costs); i++ {
		x := &list.Costs[i]
		c := Cost{x.AgentID, "", x.Calls, x.TokensIn + x.TokensOut, x.Money}
		if x.TaskID != "" {
			var t api.Task
			t, err = r.admin.Task(ctx, x.TaskID, 0)
			c.Task = t.Action + ":" + t.Target
		}
		r.rep.Costs = append(r.rep.Costs, c)
	}
	return err
}

// checkKeyLeaks checks that the service's API key has not leaked into any file, log, audit record, task,
// checkpoint or response.
func (r *run) checkKeyLeaks(ctx context.Context, p *workspace) error {
	key, sawCredentials, found := []byte(r.models.key), false, []string(nil)
	scan := func(where string, b []byte) {
		r.rep.Searched++
		if bytes.Contains(b, key) {
			found = append(found, where)
		}
		sawCredentials = sawCredentials || bytes.Contains(b, []byte(r.models.url)) // the URL is stored next to the encrypted key
	}
	err := filepath.WalkDir(r.cluster.Dir(), func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) || err == nil && !d.Type().IsRegular() {
			return nil // a node may have just replaced the file
		}
		if err != nil {
			return err
		}
		b, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		scan(path, b)
		return err
	})
	if err != nil {
		return fmt.Errorf("crew: %w", err)
	}
	if !sawCredentials {
		return errors.New("crew: the credentials were not found in any file, so the search for the key proves nothing")
	}
	for _, a := range p.crew {
		if scan("what "+a.title+" received", a.responses); !bytes.Contains(a.responses, []byte("***")) {
			return fmt.Errorf("crew: the echoed API key was not redacted for %s: %s", a.title, a.responses)
		}
	}
	records, err := r.nodes[0].Export(ctx)
	if err != nil {
		return err
	}
	tasks, err := r.nodes[0].Tasks(ctx)
	if err != nil {
		return err
	}
	for i := range tasks { // fetch each task with its checkpoint
		if tasks[i], err = r.admin.Task(ctx, tasks[i].TaskID, 0); err != nil {
			return err
		}
	}
	credentials, err := r.admin.Credentials(ctx)
	if err != nil {
		return err
	}
	for where, v := range map[string]any{"the audit ledger": records, "tasks": tasks, "the list of credentials": credentials} {
		b, err := json.Marshal(v)
		if err != nil {
			return err
		}
		scan(where, b)
	}
	if len(found) > 0 {
		return fmt.Errorf("crew: the service's API key leaked into %q", found)
	}
	return nil
}
