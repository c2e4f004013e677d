package compliance

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ticketKeys lists the folded keys of the fields that refer to a ticket in another system.
var ticketKeys = []string{"changeref", "changeid", "changeticket", "ticket", "ticketid", "ticketref", "requestid", "requestref", "caseref", "safetycaseref", "dpiaref"}

// ticketForm matches an identifier or a URL without a query. It excludes prose and email addresses.
var ticketForm = regexp.MustCompile(`^[A-Za-z0-9#][A-Za-z0-9#_./:-]{0,127}$`)

// ticketPrefix starts the evidence of a record that names a ticket.
const ticketPrefix = "ticket "

// ticket returns the ticket that a rule reads from a task, or "". It is the only input that the audit log
// stores as text, so it must look like an identifier and must not contain one that the input has elsewhere.
func (r *Rule) ticket(task map[string]any) string {
	for i := range r.Validations {
		for _, path := range r.Validations[i].locations {
			if len(path) < 2 || !slices.Contains(ticketKeys, fold(path[len(path)-1])) {
				continue
			}
			value, _ := lookup(task, strings.Join(path, "."))
			if s := identifier(value); ticketForm.MatchString(s) && !repeats(s, task["input"]) && !repeats(s, task["context"]) {
				return s
			}
		}
	}
	return ""
}

// identifier returns a string or a number as text, and "" for other values.
func identifier(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case json.Number:
		return string(v)
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return ""
}

// minIdentifierBytes is the length below which a value is a part of too many tickets by chance.
const minIdentifierBytes = 5

// repeats reports whether a ticket contains a value of v, other than those of ticket fields.
func repeats(ticket string, v any) bool {
	switch v := v.(type) {
	case []any:
		return slices.ContainsFunc(v, func(x any) bool { return repeats(ticket, x) })
	case map[string]any:
		for key, x := range v {
			if repeats(ticket, x) && !slices.Contains(ticketKeys, fold(key)) {
				return true
			}
		}
	}
	s := identifier(v)
	return len(s) >= minIdentifierBytes && len(s) <= len(ticket) && strings.Contains(strings.ToLower(ticket), strings.ToLower(s))
}

// Evidence returns the evidence for the decision's audit record: the ticket, and what [Seen] encodes.
func (d *Decision) Evidence() string {
	if d.Ticket == "" {
		return Seen(d.Seen)
	}
	return strings.TrimSpace(ticketPrefix + d.Ticket + " " + Seen(d.Seen))
}

// TicketOf returns the ticket in a decision's recorded evidence, or "".
func TicketOf(evidence string) string {
	rest, has := strings.CutPrefix(evidence, ticketPrefix)
	if ticket, _, _ := strings.Cut(rest, " "); has {
		return ticket
	}
	return ""
}
