package crew

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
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
