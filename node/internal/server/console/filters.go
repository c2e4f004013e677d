package console

import (
	"cmp"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// filters lists the query parameters that select tasks. Users type them as name:value.
var filters = []string{"search", "can", "action", "target", "key", "id", "error", "cause", "text", "since", "until", "finished_since", "finished_until",
	"agent", "session", "customer", "fleet", "parent"}

// timeBounds maps each filter that takes a time to its field of f.
func timeBounds(f *api.TaskFilter) map[string]*time.Time {
	return map[string]*time.Time{"since": &f.Since, "until": &f.Until, "finished_since": &f.FinishedSince, "finished_until": &f.FinishedUntil}
}

// taskFilter converts query parameters into the conditions of a task filter.
func taskFilter(q url.Values) (api.TaskFilter, error) {
	f := api.TaskFilter{AgentID: q.Get("agent"), SessionID: q.Get("session"), FleetID: q.Get("fleet"), ParentTaskID: q.Get("parent"),
		Search: q.Get("search"), Key: q.Get("key"), ID: q.Get("id"), Error: q.Get("error"), Cause: q.Get("cause"), Text: q.Get("text")}
	f.Action, f.Target, _ = strings.Cut(q.Get("can"), ":")
	f.Action = cmp.Or(q.Get("action"), f.Action)
	f.Target = cmp.Or(q.Get("target"), f.Target)
	if f.Target == "*" {
		f.Target = ""
	}
	if q.Has("customer") { // the page's links and forms would drop an empty one, and select every task
		f.Customer = new(q.Get("customer"))
		if e := spec.CheckCustomer("customer", *f.Customer); e != nil {
			return f, problem.BadParameter.Errorf("%s", e.Detail).WithHint("type customer:ID into the filter field")
		}
	}
	for name, bound := range timeBounds(&f) {
		*bound = parseTime(q.Get(name))
		if bound.IsZero() && q.Get(name) != "" {
			return f, problem.BadParameter.Errorf("%s:%s is not a time", name, cut(q.Get(name), 40)).
				WithHint("type an age such as 2h or 3d into the filter field, or a time in UTC such as 2026-12-27 09:30")
		}
	}
	state := q.Get("state")
	f.States = strings.Split(state, ",")
	if i := slices.IndexFunc(groups, func(g group) bool { return g.key == state }); i >= 0 {
		f.States = groups[i].states
	}
	f.DeadLetters = state == deadLettersKey
	f.Retrying = state == retryingKey
	return f, nil
}

// parseTime returns zero if text is not a time.
func parseTime(text string) time.Time {
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if at, err := time.Parse(layout, text); err == nil {
			return at
		}
	}
	return time.Time{}
}

// ageToTime replaces an age by its time, so that a list, its count and a bulk action select the same tasks.
func ageToTime(text string, now time.Time) string {
	number, inDays := strings.CutSuffix(text, "d")
	if days, err := strconv.ParseUint(number, 10, 16); inDays && err == nil {
		return now.AddDate(0, 0, -int(days)).Format(time.DateTime)
	}
	if age, err := time.ParseDuration(text); err == nil {
		return now.Add(-age).Format(time.DateTime)
	}
	return text
}

// typedWord matches up to the next space outside quotes.
var typedWord = regexp.MustCompile(`(?:"[^"]*"|\S)+`)

// setTypedFilters adds the name:value terms of text to q, and reports whether it has any. A value extends to the next
// term, and the text before the first term is a search.
func setTypedFilters(q url.Values, text string, now time.Time) (found bool) {
	for _, at := range slices.Backward(typedWord.FindAllStringIndex(text, -1)) {
		name, value, hasColon := strings.Cut(text[at[0]:], ":")
		isProse := at[0] > 0 && strings.HasPrefix(value, " ") // as in "rpc error: closed"
		value = unquote(value)
		isFilter := name == "state" || value != "" && slices.Contains(filters, name)
		if !hasColon || !isFilter || isProse {
			continue
		}
		if timeBounds(&api.TaskFilter{})[name] != nil {
			value = ageToTime(value, now)
		}
		q.Set(name, value)
		text = text[:at[0]]
		found = true
	}
	if found && text != "" {
		q.Set("search", unquote(text))
	}
	return found
}

// unquote removes the spaces and the pair of quotes around text.
func unquote(text string) string {
	text = strings.TrimSpace(text)
	if parts := strings.Split(text, `"`); len(parts) == 3 && parts[0]+parts[2] == "" {
		return parts[1]
	}
	return text
}

// unknownParam returns the first unknown query parameter as name:value, or "".
func unknownParam(q url.Values, also ...string) string {
	for _, name := range slices.Sorted(maps.Keys(q)) {
		if name != "state" && name != "add" && !slices.Contains(filters, name) && !slices.Contains(also, name) {
			return name + ":" + q.Get(name)
		}
	}
	return ""
}

// kept returns q's filters as name-value pairs. It sets the given state and omits the filter whose name is in
// the argument without.
func kept(q url.Values, without, state string) []string {
	out := []string{"state", state}
	for _, name := range filters {
		if name != without {
			out = append(out, name, q.Get(name))
		}
	}
	return out
}

// hidden returns q's filters as hidden form fields.
func hidden(q url.Values) (list [][2]string) {
	for _, name := range append([]string{"state"}, filters...) {
		if q.Get(name) != "" {
			list = append(list, [2]string{name, q.Get(name)})
		}
	}
	return list
}
