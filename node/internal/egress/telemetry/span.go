package telemetry

import (
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// The subset of the OTLP JSON messages in use.
type (
	export struct {
		ResourceSpans []resourceSpans `json:"resourceSpans"`
	}
	resourceSpans struct {
		Resource   resource     `json:"resource"`
		ScopeSpans []scopeSpans `json:"scopeSpans"`
	}
	resource struct {
		Attributes []attribute `json:"attributes"`
	}
	scopeSpans struct {
		Scope scope   `json:"scope"`
		Spans []*span `json:"spans"`
	}
	scope struct {
		Name    string `json:"name"`
		Version string `json:"version"`
	}
	span struct {
		Trace      string      `json:"traceId"`
		ID         string      `json:"spanId"`
		State      string      `json:"traceState,omitempty"`
		Parent     string      `json:"parentSpanId,omitempty"`
		Name       string      `json:"name"`
		Kind       int         `json:"kind"`
		Start      int64       `json:"startTimeUnixNano,string"`
		End        int64       `json:"endTimeUnixNano,string"`
		Attributes []attribute `json:"attributes"`
		Status     status      `json:"status"`
	}
	attribute struct {
		Key   string `json:"key"`
		Value value  `json:"value"`
	}
	value struct {
		String string   `json:"stringValue,omitempty"`
		Int    *int64   `json:"intValue,omitempty,string"`
		Double *float64 `json:"doubleValue,omitempty"`
		Bool   bool     `json:"boolValue,omitempty"`
	}
	status struct {
		Code    int    `json:"code,omitempty"`
		Message string `json:"message,omitempty"`
	}
)

// Span kinds and status codes.
const (
	kindInternal = 1
	kindClient   = 3
	statusOK     = 1
	statusError  = 2
)

// maxTextBytes limits the names, attribute values and messages of a span.
const maxTextBytes = 1 << 10

// shortText truncates s and makes it valid UTF-8, without which a collector rejects the whole batch.
func shortText(s string) string { return spec.Truncate(spec.SanitizeText(s), maxTextBytes) }

func attributes(pairs ...string) (list []attribute) {
	for i := 0; i+1 < len(pairs); i += 2 {
		if v := shortText(pairs[i+1]); v != "" {
			list = append(list, attribute{shortText(pairs[i]), value{String: v}})
		}
	}
	return list
}

// terminalStatus maps terminal task states to OTLP status codes.
var terminalStatus = map[string]int{"completed": statusOK, "rolled_back": statusOK, "cancelled": 0, "failed": statusError, "timed_out": statusError}

// tracedTask is the part of a task that its spans need. All fields except id are zero if the task is no longer stored.
type tracedTask struct {
	id            ledger.TaskID
	parent, state string // its traceparent and tracestate
	created       time.Time
	undoCause     ledger.State
}

// spansOf returns the spans that end with audit record r. Their IDs are derived, so a span that is exported twice has the same ID.
func spansOf(sampler *spec.Sampler, r *api.Record, t tracedTask) (list []*span) {
	whole := sampler.Span(t.id, 0, t.parent)
	if !strings.HasSuffix(whole, "-01") {
		return nil // the trace is not sampled
	}
	trace := whole[3:35]
	about := attributes("quorate.task.id", r.TaskID, "quorate.action", r.Action, "quorate.target", r.Target, "quorate.fleet", r.FleetID, "quorate.session", r.SessionID)
	if !r.AssignedAt.IsZero() && r.AgentID != "" {
		s := &span{Trace: trace, ID: sampler.Span(t.id, r.Epoch, t.parent)[36:52], State: t.state, Parent: whole[36:52], Name: shortText("attempt " + r.Action), Kind: kindInternal,
			Start: r.AssignedAt.UnixNano(), End: r.Time.UnixNano(),
			Attributes: append(attributes("quorate.agent", r.AgentID, "quorate.epoch", strconv.FormatUint(r.Epoch, 10), "quorate.outcome", r.Verb, "quorate.stolen_from", r.StolenFrom), about...)}
		if !r.StartedAt.IsZero() {
			s.Attributes = append(s.Attributes, attributes("quorate.started_at", r.StartedAt.Format(time.RFC3339Nano))...)
		}
		if s.Status.Code = statusOK; r.Verb != "complete" {
			s.Status = status{statusError, shortText(r.Detail)}
		}
		list = append(list, s)
	}
	if code, over := terminalStatus[r.To]; over && r.From != r.To && !t.created.IsZero() {
		if r.To == "rolled_back" && t.undoCause != 0 {
			code = terminalStatus[t.undoCause.String()]
		}
		s := &span{Trace: trace, ID: whole[36:52], State: t.state, Name: shortText("task " + r.Action), Kind: kindInternal, Start: t.created.UnixNano(), End: r.Time.UnixNano(),
			Attributes: append(attributes("quorate.state", r.To), about...), Status: status{Code: code}}
		if t.parent != "" {
			s.Parent = t.parent[36:52]
		}
		list = append(list, s)
	}
	return list
}
