package hostcheck

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
)

const (
	listTimeout  = 10 * time.Second
	maxListBytes = 8 << 20
)

// model is an entry in Ollama's or OpenAI's list of models.
type model struct {
	ID      string  `json:"id"`
	Name    string  `json:"name"`
	Bytes   float64 `json:"size"`
	Context int     `json:"max_model_len"`
	Details struct {
		Family       string `json:"family"`
		Parameters   string `json:"parameter_size"` // such as 7.6B or 494M
		Quantization string `json:"quantization_level"`
	} `json:"details"`
}

// apiBase returns the URL of the server's OpenAI-compatible API.
func (d *Draft) apiBase() string {
	base := strings.TrimRight(d.Server, "/")
	if u, err := url.Parse(base); err == nil && u.Path == "" {
		return base + "/v1"
	}
	return base
}

// findModel returns the chosen model, with its ID set. It prefers Ollama's list, which has more details.
func (d *Draft) findModel(ctx context.Context) (model, error) {
	list, err := d.listModels(ctx, strings.TrimSuffix(d.apiBase(), "/v1")+"/api/tags")
	if err != nil || len(list) == 0 {
		if list, err = d.listModels(ctx, d.apiBase()+"/models"); err != nil {
			return model{}, fmt.Errorf("cannot list the models: %w; start the model server, or check --server and --key-env", err)
		}
	}
	var names []string
	for _, m := range list {
		m.ID = cmp.Or(m.ID, m.Name)
		if m.ID == "" {
			continue
		}
		only := d.Model == "" && len(list) == 1
		if only || m.ID == d.Model || m.ID == d.Model+":latest" {
			return m, nil
		}
		names = append(names, m.ID)
	}
	if names == nil {
		return model{}, fmt.Errorf("%s has no model; load one, for example with `ollama pull`", d.Server)
	}
	return model{}, fmt.Errorf("set --model to one of the server's models: %.2000q", strings.Join(names, ", "))
}

func (d *Draft) listModels(ctx context.Context, address string) ([]model, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	if d.KeyEnv != "" {
		req.Header.Set("Authorization", "Bearer "+os.Getenv(d.KeyEnv))
	}
	// The checks follow no redirect either.
	client := http.Client{Timeout: listTimeout, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned status %d", address, resp.StatusCode)
	}
	var ollama struct{ Models []model }
	var openAI struct{ Data []model }
	into := any(&ollama)
	if strings.HasSuffix(address, "/models") { // some servers send both fields, with other types
		into = &openAI
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxListBytes)).Decode(into); err != nil {
		return nil, fmt.Errorf("%s returned no list of at most %d bytes: %w", address, maxListBytes, err)
	}
	return append(ollama.Models, openAI.Data...), nil
}
