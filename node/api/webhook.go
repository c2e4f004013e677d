package api

import "time"

// NewWebhook is a request to create or update a webhook.
type NewWebhook struct {
	Name    string   `json:"name"`
	URL     string   `json:"url" doc:"An https:// URL, or an http:// URL whose host is on the allowlist"`
	Events  []string `json:"events,omitempty" doc:"Audit record verbs to send, for example complete; default all"`
	States  []string `json:"states,omitempty" doc:"Send only records in which a task enters one of these states, for example awaiting_approval"`
	FleetID string   `json:"fleet_id,omitempty"`
	Action  string   `json:"action,omitempty"`
	Target  string   `json:"target,omitempty"`
	AgentID string   `json:"agent_id,omitempty"`
	Secret  string   `json:"secret,omitempty" doc:"Signing secret; if omitted, one is generated and returned once"`
	Replace bool     `json:"replace,omitempty" doc:"Remove omitted filters. Otherwise an existing webhook keeps them"`
	By      string   `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`

	RetrySeconds   int  `json:"retry_seconds,omitempty" doc:"How long an event is retried before it becomes a dead letter; default one day, at most 30 days"`
	OverlapSeconds *int `json:"overlap_seconds,omitempty" doc:"How long events also carry a signature by the secret that this request replaces; default one day, at most 30 days. Without a new secret, it shortens the current overlap"`

	FleetManaged bool `json:"fleet_managed,omitempty" doc:"Let the fleet's administrators change and delete it; its host must then be on the allowlist. Always true if one of them makes the request. An update that keeps the URL and the secret also keeps this setting, unless replace is set"`
}

// Webhook describes a webhook and its delivery status.
type Webhook struct {
	Name      string     `json:"name"`
	URL       string     `json:"url"`
	Events    []string   `json:"events,omitempty"`
	States    []string   `json:"states,omitempty"`
	FleetID   string     `json:"fleet_id,omitempty"`
	Action    string     `json:"action,omitempty"`
	Target    string     `json:"target,omitempty"`
	AgentID   string     `json:"agent_id,omitempty"`
	Secret    string     `json:"secret,omitempty" doc:"Returned only on creation"`
	Sealed    bool       `json:"secret_sealed" doc:"True if the secret is encrypted with the cluster key; a cluster without a key stores it in plain text"`
	CreatedBy string     `json:"created_by,omitempty"`
	CreatedAt time.Time  `json:"created_at"`
	Failing   *time.Time `json:"failing_since,omitempty"`
	Tries     uint64     `json:"tries,omitempty" doc:"Failed delivery attempts for the event that has failed for longest"`
	Error     string     `json:"error,omitempty" doc:"Error of the last failed delivery"`
	Lost      uint64     `json:"lost_events,omitempty" doc:"Total number of events that can no longer be delivered"`

	RetrySeconds   int       `json:"retry_seconds,omitempty" doc:"How long an event is retried; omitted for the default of one day"`
	Retrying       int       `json:"retrying_events,omitempty" doc:"Events that are being retried, or wait for such an event of their task"`
	Dead           int       `json:"dead_events,omitempty" doc:"Dead letters: events that are sent again only on request"`
	Disabled       bool      `json:"disabled,omitempty" doc:"The receiver responded with 410, so nothing is sent until the webhook is updated or a redelivery is requested"`
	OldSecretUntil time.Time `json:"old_secret_until,omitzero" doc:"Until then, events also carry a signature by the previous secret"`
	Warning        string    `json:"warning,omitempty" doc:"Set in the response to a put if the secret needs attention"`

	FleetManaged bool `json:"fleet_managed,omitempty" doc:"The fleet's administrators may change and delete it"`
}

// WebhookList is the response to GET /v1/webhooks.
type WebhookList struct {
	Webhooks []Webhook     `json:"webhooks"`
	Hosts    []AllowedHost `json:"hosts" doc:"The host allowlist; listed hosts may have private addresses"`
}

// AllowedHost is an entry in the webhook allowlist.
type AllowedHost struct {
	Host string `json:"host" doc:"A host name, an IP address, or *.NAME for subdomains with public addresses"`
	By   string `json:"by,omitempty"`
}

// WebhookTest is the result of sending a test event to a webhook.
type WebhookTest struct {
	Delivered bool   `json:"delivered"`
	Status    int    `json:"status,omitempty" doc:"HTTP status code"`
	Error     string `json:"error,omitempty"`
	TookMS    int64  `json:"took_ms"`
}

// WebhookEvent is the payload of a webhook request: an audit record and an event ID. Delivery is at
// least once.
type WebhookEvent struct {
	ID      string `json:"event_id" doc:"Stays the same on redelivery; use it to deduplicate"`
	Webhook string `json:"webhook"`
	Record
}

// Push is an A2A push notification subscription for one task.
type Push struct {
	ID          string `json:"id"`
	TaskID      string `json:"task_id"`
	URL         string `json:"url"`
	Token       string `json:"token,omitempty"`
	Scheme      string `json:"scheme,omitempty"`
	Credentials string `json:"credentials,omitempty"`
}
