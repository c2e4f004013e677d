package web

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

// Bytes that editors and spreadsheets add around a task are ignored. Other encodings are rejected
// with the byte offset, and nothing is submitted.
func TestBodyEncodings(t *testing.T) {
	f := &fake{}
	h := newHandler(f, Config{})
	const mark, one = "\uFEFF", `{"action":"vet","target":"Größe"}`
	for _, body := range []string{mark + one, mark + "[" + one + "]\r\n", mark + one + "\r\n"} {
		if w := do(h, "POST", "/v1/tasks", body); w.Code >= 300 || len(f.mu.specs) != 1 || f.mu.specs[0].Target != "Größe" {
			t.Errorf("%q: %d %s, %+v", body, w.Code, w.Body, f.mu.specs)
		}
		f.mu.specs = nil
	}
	for body, want := range map[string]string{
		"{\"action\":\"vet\",\"target\":\"Gr\xf6\xdfe\"}":           "byte 29: 0xf6 is not UTF-8",
		"{\"action\":\"vet\",\"target\":\"go\",\"input\":\"\xe9\"}": "byte 40: 0xe9 is not UTF-8",
		"\xff\xfe{\x00}\x00": "UTF-16",
		one + "\n" + one:     "Content-Type: application/x-ndjson",
	} {
		w := do(h, "POST", "/v1/tasks", body)
		if w.Code != 400 || !strings.Contains(w.Body.String(), want) || len(f.mu.specs) > 0 {
			t.Errorf("%q: %d %s, want %q", body, w.Code, w.Body, want)
		}
	}
	for _, name := range append([]string{"Application/X-NDJSON; charset=utf-8"}, lineTypes...) {
		r := httptest.NewRequest("POST", "/v1/tasks", strings.NewReader(mark+one+"\r\n"+one))
		r.Header.Set("Content-Type", name)
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != 200 || len(f.mu.specs) != 2 {
			t.Errorf("%s: %d %s", name, w.Code, w.Body)
		}
		f.mu.specs = nil
	}
}

// Invalid UTF-8 stored by an older node still yields a valid JSON response.
func TestAnswersAreUTF8(t *testing.T) {
	h := newHandler(&fake{task: func(_ context.Context, id string) (api.Task, error) {
		return api.Task{TaskID: id, TaskSpec: api.TaskSpec{Target: "Gr\xf6\xdfe", Input: json.RawMessage("{\"file\":\"Gr\xf6\xdfe\"}")}}, nil
	}}, Config{})
	w := do(h, "GET", "/v1/tasks/t1", "")
	var got struct {
		Input struct{ File string }
	}
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || !utf8.Valid(w.Body.Bytes()) || got.Input.File != "Gr\uFFFDe" {
		t.Errorf("%q, %v: %q", got.Input.File, err, w.Body)
	}
}

// A manifest is also accepted in the published format.
func TestPublishedManifest(t *testing.T) {
	h := newHandler(&fake{}, Config{})
	w := do(h, "POST", "/v1/agents/register", `{"manifest_version":"1.0.0","agent_id":"reviewer","agent_type":"x","status":{"state":"healthy","max_tasks":3},
		"capabilities":[{"action":"review","target":"go","success_rate":0.93,"avg_duration_seconds":40,"tools_used":["git"]}],"endpoint":{"protocol":"http","address":"http://127.0.0.1:9"}}`)
	var a api.Agent
	if err := json.Unmarshal(w.Body.Bytes(), &a); err != nil || w.Code != 200 {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	c := a.Capabilities
	if a.AgentID != "reviewer" || a.MaxTasks != 3 || a.Endpoint != "http://127.0.0.1:9" || len(c) != 1 || c[0].Target != "go" || *c[0].Confidence != 0.93 ||
		!strings.Contains(string(a.Metadata), `"agent_type":"x"`) {
		t.Errorf("%+v", a)
	}
	for body, want := range map[string]string{`{"agent_id":"a","agent_type":"x"}`: "unknown field agent_type", `{"manifest_version":"1","agent_id":7}`: "field agent_id is 7, want a string"} {
		if w := do(h, "POST", "/v1/agents/register", body); w.Code != 400 || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %s", body, w.Code, w.Body)
		}
	}
}
