package api

import "time"

// States of a [FailedEvent].
const (
	EventRetrying = "retrying" // delivery is attempted again
	EventWaiting  = "waiting"  // an earlier event of its task is being retried
	EventDead     = "dead"     // a dead letter: it is sent again only on request
)

// FailedEvent describes an event that a webhook's receiver has not accepted.
type FailedEvent struct {
	ID      string    `json:"event_id"`
	State   string    `json:"state" enum:"retrying,waiting,dead" doc:"waiting: an earlier event of its task is being retried; dead: sent again only on request"`
	Verb    string    `json:"verb"`
	TaskID  string    `json:"task_id,omitempty"`
	FleetID string    `json:"fleet_id,omitempty"`
	Tries   uint64    `json:"tries" doc:"Failed attempts since the last redelivery request"`
	Since   time.Time `json:"failing_since,omitzero"`
	Next    time.Time `json:"next_try_at,omitzero"`
	Error   string    `json:"error,omitempty" doc:"Error of the last attempt"`
}

// FailedEventList is the response to GET /v1/webhooks/{name}/failed.
type FailedEventList struct {
	Events []FailedEvent `json:"events"`
}

// EventSelection selects failed events of a webhook.
type EventSelection struct {
	Name string   `json:"-"` // of the webhook
	IDs  []string `json:"event_ids,omitempty" doc:"IDs of failed events; required unless all is set"`
	All  bool     `json:"all,omitempty" doc:"Select all failed events"`
}

// EventCount is the number of events that a request redelivered or discarded.
type EventCount struct {
	Events int `json:"events"`
}
