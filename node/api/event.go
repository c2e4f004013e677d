package api

// EventRequest subscribes to the audit records of the responding node.
type EventRequest struct {
	// After is the ID of the last event received. The stream resumes after it on any node.
	// "start" streams from the beginning, and an empty value streams only new events.
	After  string
	Filter AuditFilter
}

// Event is an audit record with an ID from which the stream can be resumed. An Event without an ID
// is a keepalive. Its Next field is the stream's current position, which is also a valid resume ID.
type Event struct {
	ID     string
	Record Record
	Next   string
}
