package api

// SessionCancel is a request to cancel a session's unfinished tasks.
type SessionCancel struct {
	FleetID string `json:"fleet_id,omitempty"`
	By      string `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
	Reason  string `json:"reason,omitempty"`
}

// Cancelled is the result of cancelling multiple tasks.
type Cancelled struct {
	Cancelled int      `json:"cancelled"`
	InDoubt   []string `json:"in_doubt,omitempty" doc:"Up to 100 tasks that will finish later, automatically or after a person resolves them, because an exactly_once effect was in progress or is being rolled back"`
	More      bool     `json:"more,omitempty" doc:"True if tasks remain; repeat the request"`
}
