package metering

import (
	"net/http"
	"regexp"
	"time"
)

const (
	// maxOutputRate is the most tokens per second and choice that an estimate assumes.
	maxOutputRate = 500
	// refusedWithin separates a provider that drops a request from a connection that breaks while the model works.
	refusedWithin = 5 * time.Second
)

// requestFault matches the type, code or status of an error event that repeating the request does not cure.
var requestFault = regexp.MustCompile(`(?i)invalid|validation|bad_?request|context_length|too_large|billing|` +
	`authentication|permission|not_found|content_(filter|policy)|^4(0[0-4]|13|22)$`)

// Disconnect records that the origin refused, closed or stalled the connection before the response was complete.
func (m *Meter) Disconnect() { m.disconnected = true }

// End records the time from sending the request to the end of the call.
func (m *Meter) End(took time.Duration) { m.took = max(took, time.Nanosecond) }

// IsModelCall reports whether the call is known to be one for a model.
func (m *Meter) IsModelCall() bool { return m.billable }

// Unavailable reports whether the connection or the stream of a model call has failed before any output, through the fault
// of its provider. An error status is for package outage to classify.
func (m *Meter) Unavailable() bool {
	r := m.response
	switch {
	case !m.billable || m.status >= http.StatusMultipleChoices:
		return false
	case r == nil:
		return m.disconnected
	case r.requestFault || r.textParts > 0:
		return false
	}
	return m.disconnected || r.failed && r.depth <= r.outer // the whole error has arrived
}

// FailedAfterOutput reports whether the stream of a model call has reported an error after a part of its output.
func (m *Meter) FailedAfterOutput() bool {
	return m.response != nil && m.response.failed && m.response.textParts > 0
}

// refused reports whether the origin has failed the call without doing billable work.
func (m *Meter) refused(r *response) bool {
	switch {
	case r.reported || r.usage.counts[costNano] > 0 || r.textParts > 0:
		return false
	case r.failed:
		return r.streamed() && !m.prompt.background
	}
	return m.disconnected && m.status == 0 && m.took < refusedWithin
}

// unseenOutput returns the tokens per choice that the origin may have generated, although they did not arrive.
func (m *Meter) unseenOutput() uint64 {
	if m.took == 0 {
		return unseenOut
	}
	return min(uint64(m.took.Seconds()*maxOutputRate), unseenOut)
}

// readFailure looks for an error event and its cause in the scanner's current value.
func (r *response) readFailure(s *scanner) {
	if s.depth == r.outer+1 && s.key.is("type") && s.token.is("error") {
		r.failed = true
	}
	if !r.failed {
		return
	}
	switch string(s.key.text()) {
	case "type", "code", "status":
		r.requestFault = r.requestFault || requestFault.Match(s.token.text())
	}
}
