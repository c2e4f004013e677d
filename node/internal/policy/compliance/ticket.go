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

func isTicketKey(key string) bool { return slices.Contains(ticketKeys, fold(key)) }

// ticketForm matches an identifier or a URL without a query. It excludes prose and email addresses.
var ticketForm = regexp.MustCompile(`^[A-Za-z0-9#][A-Za-z0-9#_./:-]{0,127}$`)

// ticketPrefix starts the evidence of a record that names a ticket.
const ticketPrefix = "ticket "

// withheldTicket replaces a ticket that could identify a person.
const withheldTicket = "withheld"

// ticket returns the ticket that a rule reads from a task, or "" if there is none. The audit
// log stores it as text, so it is withheld unless it looks like an identifier and shares none with the rest of the task.
func (r *Rule) ticket(task map[string]any) (ticket string) {
	for i := range r.Validations {
		for _, path := range r.Validations[i].locations {
			if len(path) < 2 || !isTicketKey(path[len(path)-1]) {
				continue
			}
			value, _ := lookup(task, strings.Join(path, "."))
			s := identifier(value)
			if ticketForm.MatchString(s) && !hasValue([]any{task["input"], task["context"]}, overlaps(s), isTicketKey) {
				return s
			}
			if strings.TrimSpace(s) != "" {
				ticket = withheldTicket
			}
		}
	}
	return ticket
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

// minIdentifierBytes is the length below which a text is a part of too many others by chance.
const minIdentifierBytes = 4

var (
	ticketWord = regexp.MustCompile(`[a-z]+|[0-9]+`)
	commonWord = regexp.MustCompile(`^(https?|20[0-9][0-9])$`) // a URL scheme or a year
)

// overlaps returns a function that reports whether a value contains the ticket or one of its words or numbers,
// or is contained in the ticket. It ignores case.
func overlaps(ticket string) func(value string) bool {
	ticket = strings.ToLower(ticket)
	words := append(ticketWord.FindAllString(ticket, -1), ticket)
	parts := slices.DeleteFunc(slices.Clone(words), func(w string) bool { return len(w) < minIdentifierBytes || commonWord.MatchString(w) })
	return func(value string) bool {
		if value = strings.ToLower(value); len(value) < minIdentifierBytes {
			return len(value) > 1 && slices.Contains(words, value)
		}
		return strings.Contains(ticket, value) || slices.ContainsFunc(parts, func(w string) bool { return strings.Contains(value, w) })
	}
}

// hasValue reports whether a string or a number in v matches, other than those under exempt keys.
func hasValue(v any, matches, exempt func(string) bool) bool {
	switch v := v.(type) {
	case []any:
		return slices.ContainsFunc(v, func(x any) bool { return hasValue(x, matches, exempt) })
	case map[string]any:
		for key, x := range v {
			if !exempt(key) && hasValue(x, matches, exempt) {
				return true
			}
		}
	}
	return matches(identifier(v))
}

// Evidence returns the evidence for the decision's audit record: the ticket, the states of the evidence, and what
// [Seen] encodes. Each is a sequence of pairs of words.
func (d *Decision) Evidence() string {
	rest := Seen(d.Seen)
	if len(d.Supplied) > 0 {
		rest = strings.TrimSpace(encodeEvidence(d.Supplied) + " " + rest)
	}
	if d.Ticket == "" {
		return rest
	}
	return strings.TrimSpace(ticketPrefix + d.Ticket + " " + rest)
}

// TicketOf returns the ticket in a decision's recorded evidence, or "".
func TicketOf(evidence string) string {
	rest, has := strings.CutPrefix(evidence, ticketPrefix)
	if ticket, _, _ := strings.Cut(rest, " "); has {
		return ticket
	}
	return ""
}
