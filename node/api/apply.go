package api

import "encoding/json"

// MaxApplyObjects is the maximum number of objects in an [ApplyRequest].
const MaxApplyObjects = 16384

// ApplyRequest is a request to bring the cluster's configuration to a declared state.
type ApplyRequest struct {
	Objects []ConfigObject `json:"objects"`
	DryRun  bool           `json:"dry_run,omitempty" doc:"Validate the objects and return the changes without making them"`
	Prune   bool           `json:"prune,omitempty" doc:"Delete the stored objects that the request omits and the caller may manage"`
	FleetID string         `json:"fleet_id,omitempty" doc:"Change only this fleet's objects. It is also the default for each object's fleet_id"`
}

// ConfigObject is one declared object, such as a fleet or a gate.
type ConfigObject struct {
	Object json.RawMessage   `json:"object" doc:"The field kind, and the settings of that kind. Omitted settings return to their defaults"`
	Values map[string]string `json:"values,omitempty" doc:"Text of further fields, by name. A secret is accepted only here"`
	Source string            `json:"source,omitempty" doc:"Position for error messages, such as FILE:LINE"`
}

// Actions of a [ConfigChange].
const (
	ChangeCreate    = "create"
	ChangeUpdate    = "update"
	ChangeDelete    = "delete"
	ChangeUnchanged = "unchanged"
	ChangeKeep      = "keep" // not pruned, although the request omits the object
)

// Statuses of a [ConfigChange] that creates, updates or deletes an object.
const (
	ChangePlanned = "planned" // not attempted, because of a dry run or an earlier failure
	ChangeApplied = "applied"
	ChangeFailed  = "failed"
	ChangeUnknown = "unknown" // the write may or may not have taken effect
)

// ApplyResult is the response to POST /v1/apply.
type ApplyResult struct {
	Changes []ConfigChange `json:"changes" doc:"In the order of the writes"`
	Error   *Error         `json:"error,omitempty" doc:"Set if a write failed after validation. Each change's status tells whether it was applied"`
}

// ConfigChange is the effect of an [ApplyRequest] on one object.
type ConfigChange struct {
	Kind    string        `json:"kind"`
	Name    string        `json:"name,omitempty" doc:"Omitted for a kind that has only one object"`
	FleetID string        `json:"fleet_id,omitempty"`
	Action  string        `json:"action" enum:"create,update,delete,unchanged,keep"`
	Status  string        `json:"status,omitempty" enum:"planned,applied,failed,unknown" doc:"Omitted if the action needs no write"`
	Fields  []FieldChange `json:"fields,omitempty"`
	Reason  string        `json:"reason,omitempty" doc:"With the action keep, why the object is not pruned"`
	Warning string        `json:"warning,omitempty" doc:"A likely mistake in a valid object, such as a name that matches nothing"`
	Source  string        `json:"source,omitempty"`
}

// FieldChange is the difference in one field of an object.
type FieldChange struct {
	Field  string          `json:"field"`
	Old    json.RawMessage `json:"old,omitempty"`
	New    json.RawMessage `json:"new,omitempty"`
	Secret bool            `json:"secret,omitempty" doc:"The field is a secret, so old and new are omitted"`
}

// ExportFilter selects the configuration to export.
type ExportFilter struct {
	FleetID string `query:"fleet_id"`
}

// ConfigExport is the response to GET /v1/export.
type ConfigExport struct {
	Objects []json.RawMessage `json:"objects" doc:"Each has the field kind and that kind's settings, without secrets"`
}
