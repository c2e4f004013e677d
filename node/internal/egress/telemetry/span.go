package telemetry

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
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
		Scope scope  `json:"scope"`
		Spans []span `json:"spans"`
	}
	scope struct {
		Name    string `json:"name"`
		Version string `json:"version"`
	}
	span struct {
		Trace      string      `json:"traceId"`
		ID         string      `json:"spanId"`
		Parent     string      `json:"parentSpanId,omitempty"`
		Name       string      `json:"name"`
		Kind       int         `json:"kind"`
		Start      string      `json:"startTimeUnixNano"`
		End        string      `json:"endTimeUnixNano"`
		Attributes []attribute `json:"attributes"`
		Status     status      `json:"status"`
	}
	attribute struct {
		Key   string `json:"key"`
		Value value  `json:"value"`
	}
	value struct {
		String string `json:"stringValue"`
	}
	status struct {
		Code    int    `json:"code,omitempty"` // 1 is OK, 2 is error
		Message string `json:"message,omitempty"`
	}
)

const internal = 1 // SPAN_KIND_INTERNAL

func attributes(pairs ...string) (list []attribute) {
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			list = append(list, attribute{pairs[i], value{pairs[i+1]}})
		}
	}
	return list
}

// idOf derives a span ID from the task and epoch, so a span exported twice has the same ID.
func idOf(task ledger.TaskID, epoch uint64) string {
	sum := sha256.Sum256(strconv.AppendUint(task[:], epoch, 10))
	return hex.EncodeToString(sum[:8])
}

func nanos(t time.Time) string { return strconv.FormatInt(t.UnixNano(), 10) }

// terminalStatus maps terminal task states to OTLP status codes.
var terminalStatus = map[string]int{"completed": 1, "rolled_back": 1, "cancelled": 0, "failed": 2, "timed_out": 2}

// spansOf returns the spans that end with audit record r. trace is the task's traceparent header, and created
// is the task's submission time. Either may be the zero value.
func spansOf(r *api.Record, task ledger.TaskID, trace string, created time.Time) (list []span) {
	id, parent := hex.EncodeToString(task[:]), ""
	if trace != "" {
		if trace[len(trace)-1]&1 == 0 {
			return nil // the trace is not sampled
		}
		id, parent = trace[3:35], trace[36:52]
	}
	whole := idOf(task, 0)
	about := attributes("quorate.task.id", r.TaskID, "quorate.action", r.Action, "quorate.target", r.Target, "quorate.fleet", r.FleetID, "quorate.session", r.SessionID)
	if !r.AssignedAt.IsZero() && r.AgentID != "" {
		s := span{Trace: id, ID: idOf(task, r.Epoch), Parent: whole, Name: "attempt " + r.Action, Kind: internal, Start: nanos(r.AssignedAt), End: nanos(r.Time),
			Attributes: append(attributes("quorate.agent", r.AgentID, "quorate.epoch", strconv.FormatUint(r.Epoch, 10), "quorate.outcome", r.Verb, "quorate.stolen_from", r.StolenFrom), about...)}
		if !r.StartedAt.IsZero() {
			s.Attributes = append(s.Attributes, attributes("quorate.started_at", r.StartedAt.Format(time.RFC3339Nano))...)
		}
		if s.Status.Code = 2; r.Verb == "complete" {
			s.Status.Code = 1
		} else {
			s.Status.Message = r.Detail
		}
		list = append(list, s)
	}
	if code, over := terminalStatus[r.To]; over && r.From != r.To && !created.IsZero() {
		list = append(list, span{Trace: id, ID: whole, Parent: parent, Name: "task " + r.Action, Kind: internal, Start: nanos(created), End: nanos(r.Time),
			Attributes: append(attributes("quorate.state", r.To), about...), Status: status{Code: code}})
	}
	return list
}
