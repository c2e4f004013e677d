package ops

import (
	"bytes"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/yamlfile"
)

// This file decodes manifests and heartbeats, in the native format or the Works With Agents format
// (Capability Manifest and Coordination Protocol, CC BY 4.0).

// DecodeManifest is a [Decoder] for a manifest in either format.
func DecodeManifest(b []byte, m *api.Manifest) (err error) {
	*m, err = manifestOf(b)
	return err
}

// DecodeHeartbeat is a [Decoder] for a heartbeat in either format.
func DecodeHeartbeat(b []byte, h *api.Heartbeat) (err error) {
	if heartbeatPublished(b) {
		*h, err = PublishedHeartbeat(b)
		return err
	}
	return DecodeStrict(b, h)
}

// published is a capability manifest in the Works With Agents format, recognized by its manifest_version field.
type published struct {
	AgentID      string                `json:"agent_id"`
	Name         string                `json:"name"`
	Version      string                `json:"version"`
	Description  string                `json:"description"`
	FleetID      string                `json:"fleet_id"`
	Capabilities []publishedCapability `json:"capabilities"`
	Tools        []string              `json:"tools"`
	Resources    struct {
		Tools []string `json:"required_tools"`
	} `json:"resources"`
	Endpoint  endpoint `json:"endpoint"`
	Handoffs  bool     `json:"takes_handoffs"`
	Heartbeat float64  `json:"heartbeat_seconds"`
	Status    struct {
		MaxTasks int `json:"max_tasks"`
	} `json:"status"`
}

// publishedCapability is a capability in that format. It may be an object, a string such as "build:spfx", or
// a bare action such as "build" for all targets.
type publishedCapability struct {
	Action        string   `json:"action"`
	Target        string   `json:"target"`
	Description   string   `json:"description"`
	Tools         []string `json:"tools_used"`
	SuccessRate   *float64 `json:"success_rate"`
	MaxConcurrent int      `json:"max_concurrent"`
	AvgSeconds    float64  `json:"avg_duration_seconds"`
}

func (c *publishedCapability) UnmarshalJSON(b []byte) error {
	var s string
	if json.Unmarshal(b, &s) == nil {
		var found bool
		if c.Action, c.Target, found = strings.Cut(s, ":"); !found {
			c.Target = "*"
		}
		return nil
	}
	type plain publishedCapability
	return json.Unmarshal(b, (*plain)(c))
}

// endpoint is an address, given as a string or as an object with an address field.
type endpoint string

func (e *endpoint) UnmarshalJSON(b []byte) error {
	if b[0] != '{' {
		return json.Unmarshal(b, (*string)(e))
	}
	var x struct {
		Address string `json:"address"`
	}
	err := json.Unmarshal(b, &x)
	*e = endpoint(x.Address)
	return err
}

// defaultHeartbeatSeconds is the default heartbeat interval for Works With Agents manifests. An agent that
// misses three heartbeats is considered lost.
const defaultHeartbeatSeconds = 30 // seconds

// manifestOf decodes a manifest in either format.
func manifestOf(b []byte) (m api.Manifest, err error) {
	if b = decoded(b); yamlManifest.Match(b) {
		return PublishedManifest(b)
	}
	var is struct {
		Version json.RawMessage `json:"manifest_version"`
	}
	if json.Unmarshal(b, &is) == nil && is.Version != nil {
		return PublishedManifest(b)
	}
	if e := fastjson.Strict(b, &m); e != nil {
		return m, e
	}
	if e := text.Misfit(b, &m); e != nil { // Capability.UnmarshalJSON accepts unknown fields
		return m, e
	}
	return m, nil
}

// PublishedManifest decodes a Works With Agents manifest in JSON or YAML. The whole document is
// kept as metadata, so unmapped fields are not lost.
func PublishedManifest(b []byte) (m api.Manifest, err error) {
	if b = decoded(b); yamlManifest.Match(b) {
		if b, err = jsonOf(b); err != nil {
			return m, err
		}
	}
	var p published
	if e := fastjson.Lenient(b, &p); e != nil {
		return m, e
	}
	m = api.Manifest{AgentID: p.AgentID, Name: p.Name, Version: p.Version, Description: p.Description, FleetID: p.FleetID, Endpoint: string(p.Endpoint),
		Handoffs: p.Handoffs, MaxTasks: p.Status.MaxTasks, Heartbeat: p.Heartbeat, Metadata: json.RawMessage(b)}
	if m.Heartbeat == 0 {
		m.Heartbeat = defaultHeartbeatSeconds
	}
	tools := append(p.Tools, p.Resources.Tools...)
	for _, c := range p.Capabilities {
		m.Capabilities = append(m.Capabilities, api.Capability{Action: c.Action, Target: c.Target, Description: c.Description,
			Confidence: c.SuccessRate, MaxConcurrent: c.MaxConcurrent, AvgSeconds: c.AvgSeconds})
		tools = append(tools, c.Tools...)
	}
	slices.Sort(tools)
	m.Tools = slices.Compact(tools)
	return m, nil
}

// yamlManifest detects YAML by a line that starts with an unquoted manifest field.
var yamlManifest = regexp.MustCompile(`(?m)^(manifest_version|agent_id)[ \t]*:`)

// jsonOf converts a YAML manifest to JSON.
func jsonOf(b []byte) ([]byte, error) {
	d, err := yamlfile.Read(b)
	if err == nil && d.HasAliases() {
		err = errors.New("aliases (*name) are not supported; write the values out")
	}
	if err == nil {
		b, err = d.JSON()
	}
	if err != nil {
		return nil, problem.InvalidManifest("YAML: " + err.Error())
	}
	return b, nil
}

// decoded returns an uploaded manifest file in UTF-8. Text in an unknown encoding is returned
// unchanged, for the parser to refuse.
func decoded(b []byte) []byte {
	if plain, err := textfile.Read(b); err == nil {
		return plain
	}
	return b
}

// DecodeLenient decodes the JSON b into v, ignoring unknown fields. An empty b leaves v unchanged.
func DecodeLenient(b []byte, v any) error {
	if len(bytes.TrimSpace(b)) == 0 {
		return nil
	}
	if e := fastjson.Lenient(b, v); e != nil {
		return e
	}
	return nil
}

// heartbeatPublished reports whether a heartbeat has fields specific to the Works With Agents
// format.
func heartbeatPublished(b []byte) bool {
	var is struct {
		Timestamp json.RawMessage `json:"timestamp"`
		Version   json.RawMessage `json:"acp_version"`
		Tasks     json.RawMessage `json:"current_tasks"`
		Status    json.RawMessage `json:"status"`
	}
	return json.Unmarshal(b, &is) == nil && (is.Timestamp != nil || is.Version != nil || bytes.HasPrefix(is.Tasks, []byte("[")) || bytes.HasPrefix(is.Status, []byte("{")))
}

// PublishedHeartbeat decodes a Works With Agents heartbeat. The agent's state may be in state,
// status or status.state.
func PublishedHeartbeat(b []byte) (h api.Heartbeat, err error) {
	var p struct {
		Load   float64 `json:"load"`
		Tasks  number  `json:"current_tasks"`
		State  string  `json:"state"`
		Status status  `json:"status"`
	}
	if len(bytes.TrimSpace(b)) > 0 {
		if e := fastjson.Lenient(b, &p); e != nil {
			return h, e
		}
	}
	h = api.Heartbeat{Load: max(p.Load, p.Status.Load), CurrentTasks: int(max(p.Tasks, p.Status.Tasks)), State: p.State}
	if h.State == "" {
		h.State = p.Status.State
	}
	return h, nil
}

// status is either a state name or a status object, as in a manifest.
type status struct {
	State string  `json:"state"`
	Load  float64 `json:"load"`
	Tasks number  `json:"current_tasks"`
}

func (s *status) UnmarshalJSON(b []byte) error {
	if b[0] != '{' {
		return json.Unmarshal(b, &s.State)
	}
	type plain status
	return json.Unmarshal(b, (*plain)(s))
}

// number is a count, given as an integer or as a list of the counted items.
type number int

func (n *number) UnmarshalJSON(b []byte) error {
	if b[0] != '[' {
		return json.Unmarshal(b, (*int)(n))
	}
	var list []json.RawMessage
	err := json.Unmarshal(b, &list)
	*n = number(len(list))
	return err
}
