package api

import (
	"cmp"
	"fmt"
	"time"
)

// Provenance describes where a task comes from. The tasks that it creates inherit it.
type Provenance struct {
	DataClass  string   `json:"data_class,omitempty" doc:"Its own class, an inherited one, that of data that it has received, or the fleet's default"`
	Classes    []string `json:"inherited_classes,omitempty" doc:"The classes of its ancestors and of the data that it has received. The rules of each sensitive one apply"`
	TokenID    string   `json:"token_id,omitempty" doc:"The submitter's token"`
	Ancestors  []string `json:"ancestors,omitempty" doc:"Its root, and then up to 31 of its nearest ancestors. A fork descends from its original"`
	Requesters []string `json:"requesters,omitempty" doc:"The submitters of its ancestors and the authors of their schedule. None of them can approve it"`
	TokenIDs   []string `json:"token_ids,omitempty" doc:"The requesters' tokens"`
	Creators   []string `json:"creators,omitempty" doc:"The fleet's admins who created those tokens or the submitter's"`
	Sponsors   []string `json:"sponsors,omitempty" doc:"Like creators, for agent tokens"`
	Authors    []string `json:"authors,omitempty" doc:"The agents that wrote its steps or its descendants' results. None of them checks its result"`

	ResultClass string `json:"result_class,omitempty" doc:"The class that its handler has declared for its result"`

	ForeignCustomer bool `json:"foreign_customer,omitempty" doc:"An ancestor in another fleet has a customer, which this task's descendants in that fleet inherit"`

	KeyScope string `json:"key_scope,omitempty" doc:"For a link's copy: identifies the cluster that has issued its idempotency key"`
	Original string `json:"original,omitempty" doc:"For a link's copy that may be retried here: its task in the other cluster"`

	LostHistoryAt *time.Time `json:"lost_history_at,omitempty" doc:"After a restore: the earliest time at which the lost cluster can have reached this point of the work. If that precedes the restore, the effects that the task causes are in doubt"`
}

// Owner is the caller that last wrote a stored object.
type Owner struct {
	Name    string `json:"name,omitempty"`
	TokenID string `json:"token_id,omitempty"`
	FleetID string `json:"fleet_id,omitempty" doc:"The fleet of its token"`
	Level   string `json:"level" enum:"unknown,application,fleet,platform" doc:"The lowest level that may change the object"`
}

// StoredObject identifies a stored setting or token.
type StoredObject struct {
	Kind    string `json:"kind"`
	FleetID string `json:"fleet_id,omitempty"`
	Name    string `json:"name,omitempty"`
	ID      string `json:"id,omitempty" doc:"Of a token"`
	Owner   Owner  `json:"owner"`
	Deleted bool   `json:"deleted,omitempty" doc:"This request has deleted it"`
}

// ObjectFilter selects stored objects.
type ObjectFilter struct {
	FleetID string `query:"fleet_id"`
}

// ObjectList is a list of stored objects.
type ObjectList struct {
	Objects []StoredObject `json:"objects"`
	Warning string         `json:"warning,omitempty" doc:"Set if a purge has left rows behind, with the remedy"`
}

// OffboardRequest lists or ends what a person leaves behind. It does not revoke the person's own tokens.
type OffboardRequest struct {
	Name      string `json:"name" doc:"The name of the person's tokens, which may be revoked already"`
	FleetID   string `json:"fleet_id,omitempty" doc:"The fleet of those tokens; default: none, or the caller's"`
	End       bool   `json:"end,omitempty" doc:"Delete the tokens, schedules, webhooks and remote agents, and readdress the questions. Other objects stay"`
	To        string `json:"to,omitempty" doc:"With end: the questions' new addressee; default: the caller"`
	Successor string `json:"successor,omitempty" doc:"Instead of end: the name that takes over the objects and questions. Nothing is deleted"`
}

// Leftovers has the objects that a person, or a token that the person created, last wrote, and the questions to them.
type Leftovers struct {
	Objects   []StoredObject `json:"objects"`
	Questions []OpenQuestion `json:"questions"`
	Successor string         `json:"successor,omitempty" doc:"This request has transferred them to this name"`
}

// ReaddressRequest gives an open question another addressee.
type ReaddressRequest struct {
	Name string `json:"name" doc:"The question's step"`
	To   string `json:"to"`
}

// Pause keeps tasks from starting. It needs a fleet, a capability, both, or a task.
type Pause struct {
	FleetID    string     `json:"fleet_id,omitempty" doc:"Default: the task's or the caller's fleet, or else all"`
	Capability string     `json:"capability,omitempty" doc:"ACTION:TARGET, where either part may contain *"`
	TaskID     string     `json:"task_id,omitempty" doc:"This task and all that descend from it"`
	Reason     string     `json:"reason,omitempty"`
	PausedBy   string     `json:"paused_by,omitempty" doc:"Read-only"`
	PausedAt   *time.Time `json:"paused_at,omitempty" doc:"Read-only"`
	Cluster    bool       `json:"cluster,omitempty" doc:"The pause of quorate restore --paused, which also stops schedules, timers and outbound calls. It can only be resumed"`
	Site       string     `json:"site,omitempty" doc:"Read-only. The link of this site has paused the copies of tasks that are paused at their origin"`
}

// Subject names the paused tasks.
func (p Pause) Subject() string {
	switch {
	case p.Cluster:
		return "the cluster"
	case p.Site != "":
		return "a group of tasks from the linked cluster"
	case p.TaskID != "":
		return "the tree of task " + p.TaskID
	case p.Capability == "":
		return "fleet " + p.FleetID
	case p.FleetID == "":
		return "capability " + p.Capability
	}
	return fmt.Sprintf("capability %s of fleet %s", p.Capability, p.FleetID)
}

// Describe returns a stored pause as one line.
func (p Pause) Describe() string {
	line := p.Subject() + " is paused by " + cmp.Or(p.PausedBy, "an administrator")
	if p.PausedAt != nil {
		line += " since " + p.PausedAt.Format(time.RFC3339)
	}
	if p.Reason != "" {
		line += ": " + p.Reason
	}
	return line
}

// PauseList is the response to GET /v1/pauses.
type PauseList struct {
	Pauses []Pause `json:"pauses"`
}
