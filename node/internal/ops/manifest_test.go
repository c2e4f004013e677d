package ops

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// A published manifest decodes identically and completely from YAML and JSON.
func TestPublishedManifest(t *testing.T) {
	const asYAML = `manifest_version: "1.0.0-draft"
agent_id: "hermes-spfx-builder"
agent_type: "hermes"
fleet_id: works-with-agents-fleet-1
# What this agent can do
capabilities:
  - action: "build"
    target: "spfx"
    tools_used: ["node", "gulp"]
    success_rate: 0.94
    max_concurrent: 3
  - fix:build
resources:
  required_tools: ["terminal", "node"]
endpoint:
  protocol: "acp"
  address: "agent://spfx-builder.internal:8782"
status:
  state: "healthy"
  max_tasks: 3
  last_heartbeat: 2026-05-05T21:00:00Z
`
	const asJSON = `{"manifest_version":"1.0.0-draft","agent_id":"hermes-spfx-builder","agent_type":"hermes","fleet_id":"works-with-agents-fleet-1",
		"capabilities":[{"action":"build","target":"spfx","tools_used":["node","gulp"],"success_rate":0.94,"max_concurrent":3},"fix:build"],
		"resources":{"required_tools":["terminal","node"]},"endpoint":{"protocol":"acp","address":"agent://spfx-builder.internal:8782"},
		"status":{"state":"healthy","max_tasks":3,"last_heartbeat":"2026-05-05T21:00:00Z"}}`
	var shown []string
	for _, text := range []string{asYAML, asJSON} {
		m, err := manifestOf([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if m.AgentID != "hermes-spfx-builder" || *m.Capabilities[0].Confidence != .94 || m.Capabilities[1].Target != "build" || m.MaxTasks != 3 ||
			m.Endpoint != "agent://spfx-builder.internal:8782" || fmt.Sprint(m.Tools) != "[gulp node terminal]" {
			t.Errorf("%+v", m)
		}
		var all map[string]any
		if err := json.Unmarshal(m.Metadata, &all); err != nil {
			t.Fatal(err)
		}
		shown = append(shown, fmt.Sprint(all))
	}
	if shown[0] != shown[1] {
		t.Errorf("in YAML %s\nin JSON %s", shown[0], shown[1])
	}
	for text, want := range map[string]string{
		"agent_id: [":                           "YAML",
		"agent_id: &a x\nname: *a\n":            "aliases",
		"agent_id: a\n---\nagent_id: b\n":       "one document",
		"agent_id: a\ncapabilities: {b: [c]}\n": "capabilities",
	} {
		if _, err := manifestOf([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}

func TestPublishedHeartbeat(t *testing.T) {
	for text, want := range map[string]api.Heartbeat{
		`{"load":0.67,"current_tasks":2,"state":"stuck","timestamp":"2026-06-20T12:00:00Z"}`:                                               {Load: .67, CurrentTasks: 2, State: "stuck"},
		`{"acp_version":"1.0","message_type":"heartbeat","agent_id":"a","status":"busy","load":1,"current_tasks":[{"id":"t"},{"id":"u"}]}`: {Load: 1, CurrentTasks: 2, State: "busy"},
		`{"status":{"state":"degraded","load":0.5,"current_tasks":1}}`:                                                                     {Load: .5, CurrentTasks: 1, State: "degraded"},
		`{"load":0.5,"status":"draining"}`: {Load: .5, Status: "draining"},
		``:                                 {},
	} {
		var h api.Heartbeat
		if err := DecodeHeartbeat([]byte(text), &h); err != nil || h != want {
			t.Errorf("%s: %+v, %v", text, h, err)
		}
	}
	var h api.Heartbeat
	if err := DecodeHeartbeat([]byte(`{"laod":1}`), &h); err == nil {
		t.Error("an unknown field of the node's own shape is taken")
	}
}
