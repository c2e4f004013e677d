package api

import (
	"fmt"
	"strings"
)

// FormatStatus describes the cluster's ledger format, and what delays a newer one.
type FormatStatus struct {
	Current    int      `json:"current" doc:"Ledger format that every shard has reached"`
	Newest     int      `json:"newest" doc:"Newest format that the responding node supports"`
	HeldBy     []string `json:"held_by,omitempty" doc:"Nodes whose --hold-format delays the newest format"`
	WaitingFor []string `json:"waiting_for,omitempty" doc:"Nodes that delay the newest format because they are down or run an older release"`
}

// Describe returns the status as one line of text.
func (f *FormatStatus) Describe() string {
	text := fmt.Sprintf("ledger format %d", f.Current)
	if len(f.HeldBy) > 0 {
		text += ", held by " + strings.Join(f.HeldBy, ", ")
	}
	switch {
	case f.Current >= f.Newest:
		return text
	case len(f.WaitingFor) > 0:
		return fmt.Sprintf("%s; format %d waits for nodes that are down or run an older release: %s", text, f.Newest, strings.Join(f.WaitingFor, ", "))
	case len(f.HeldBy) > 0:
		return fmt.Sprintf("%s; every node supports format %d", text, f.Newest)
	}
	return fmt.Sprintf("%s; changing to format %d", text, f.Newest)
}
