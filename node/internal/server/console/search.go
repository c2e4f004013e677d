package console

import (
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/work/directory"
)

var taskID = regexp.MustCompile(`^t[0-9a-v]{26}$`)

// destination returns the URL for a term from the search box. It asks the cluster what the term names, because a key can
// look like anything. If a lookup fails, the task list shows the error.
func (v *visit) destination(text string) string {
	if text == "" {
		return link("tasks")
	}
	if taskID.MatchString(text) {
		return link("tasks/" + text)
	}
	named, e := v.loadTasks(api.TaskFilter{Name: text, Last: 2, Brief: true})
	if len(named.Tasks) == 1 && len(named.MissingShards) == 0 {
		if t := &named.Tasks[0]; t.IdempotencyKey == text || strings.HasSuffix(t.TaskID, text) {
			return link("tasks/" + t.TaskID)
		}
	}
	if _, e := load(v, directory.GetOp, text); e == nil {
		return link("agents/" + url.PathEscape(text))
	}
	if len(named.Tasks) > 0 {
		return link("tasks", "state", "all", "search", text)
	}
	q := url.Values{"state": {"all"}}
	if setTypedFilters(q, text, v.now) {
		return link("tasks", kept(q, "", q.Get("state"))...)
	}
	if v.isReservedPath(text) {
		return link("reservations", "path", text)
	}
	if needsUpgrade(e) && strings.Contains(text, ":") {
		return link("tasks", "state", "all", "can", text)
	}
	return link("tasks", "state", "all", "search", strings.Trim(unquote(text), "“”…")) // as a list displays an error
}

func (v *visit) isReservedPath(text string) bool {
	if !strings.Contains(text, "/") || strings.Contains(text, ": ") {
		return false
	}
	p, _ := load(v, reserve.ListOp, api.ReservationFilter{FleetID: v.who.Fleet, Path: text, Limit: 1})
	return len(p.Reservations) > 0
}

// scanTime is how long one request follows the cursor of a search, a count or a bulk action.
const scanTime = time.Second

// scanTasks follows a list's cursor until it has a full page, or for scanTime. It reports whether the list needed a scan.
func (v *visit) scanTasks(f api.TaskFilter) (found api.TaskPage, scanned bool, _ *api.Error) {
	for began := time.Now(); ; {
		p, e := v.loadTasks(f)
		if needsUpgrade(e) && f.Newest && f.Cursor == "" {
			f.Newest = false
			f.Last = api.DefaultPage
			continue
		}
		if e != nil {
			return api.TaskPage{}, scanned, e
		}
		p.Tasks = append(found.Tasks, p.Tasks...)
		p.MissingShards = append(found.MissingShards, p.MissingShards...)
		found = p
		scanned = scanned || p.Progress != nil
		f.Cursor = p.NextCursor
		f.Limit = api.DefaultPage - len(found.Tasks)
		if p.Progress == nil || f.Limit <= 0 || time.Since(began) > scanTime {
			return found, scanned, nil
		}
	}
}
