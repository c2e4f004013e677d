package wwa

// The audit query lists actions, whereas the log has several records for each action. An action is listed at its
// first record that matches the query, so it appears once however the pages fall and the log grows.

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// auditQuery is the query of section 7 of the Agent Transaction Protocol.
type auditQuery struct {
	filter     api.AuditFilter
	regulation string
	limit      int
	after      recordPosition  // the last record of the filter's page that an earlier response has dealt with
	covered    map[string]bool // whether each reference belongs to the regulation
}

type recordPosition struct {
	shard uint32
	seq   uint64
}

func (p recordPosition) precedes(r *api.Record) bool {
	return p.shard < r.Shard || p.shard == r.Shard && p.seq < r.Seq
}

// cursorFormat has the position in a page of records, and that page's cursor after a dot.
const cursorFormat = "%d-%d"

func parseAuditQuery(v url.Values) (q *auditQuery, err error) {
	q = &auditQuery{regulation: cmp.Or(v.Get("regulation_ref"), v.Get("regulation")), covered: map[string]bool{}}
	q.filter = api.AuditFilter{AgentID: v.Get("agent_id"), Action: cmp.Or(v.Get("verb"), v.Get("action")), Target: v.Get("target"), FleetID: v.Get("fleet_id"),
		SessionID: v.Get("session_id"), TaskID: v.Get("task_id"), GuaranteeLevel: v.Get("guarantee_level"), Shard: -1, Limit: api.MaxPage}
	if level, err := ledger.ParseGuarantee(q.filter.GuaranteeLevel); err == nil { // the search rejects an unknown one
		q.filter.GuaranteeLevel = level.String()
	}
	if q.filter.From, err = queryTime(v, "time_from"); err != nil {
		return nil, err
	}
	if q.filter.To, err = queryTime(v, "time_to"); err != nil {
		return nil, err
	}
	limit, err := strconv.Atoi(cmp.Or(v.Get("limit"), "0"))
	if err != nil {
		return nil, problem.BadParameter.Errorf("limit %.40q is not a number", v.Get("limit"))
	}
	if q.limit, err = problem.PageLimit(limit); err != nil {
		return nil, err
	}
	position, page, _ := strings.Cut(cmp.Or(v.Get("cursor"), "0-0"), ".")
	if _, err := fmt.Sscanf(position, cursorFormat, &q.after.shard, &q.after.seq); err != nil {
		return nil, problem.BadParameter.Errorf("cursor %.40q is not the next_cursor of an earlier response", v.Get("cursor"))
	}
	q.filter.Cursor = page
	return q, nil
}

// queryTime parses a date or a time. Without a zone, it is in UTC.
func queryTime(v url.Values, name string) (time.Time, error) {
	text := v.Get(name)
	if text == "" {
		return time.Time{}, nil
	}
	if i := strings.LastIndexByte(text, ' '); i > len(time.DateOnly) { // the + of a zone that was not escaped
		text = text[:i] + "+" + text[i+1:]
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", time.DateOnly} {
		if t, err := time.Parse(layout, strings.Replace(text, " ", "T", 1)); err == nil {
			return t, nil
		}
	}
	return time.Time{}, problem.BadParameter.Errorf("%s %.40q must be a date or a time, such as 2026-01-31T12:00:00Z", name, v.Get(name))
}

// cites reports whether a record names the query's regulation, or one of its articles.
func (q *auditQuery) cites(r api.Record) bool {
	return q.regulation == "" || slices.ContainsFunc(r.RegulationRefs, func(ref string) bool {
		is, known := q.covered[ref]
		if !known {
			is = ref == q.regulation || compliance.Covers(ref, q.regulation)
			q.covered[ref] = is
		}
		return is
	})
}

// selects reports whether a record can list its action. A rule's citation is in a record that names no agent or
// session, so with those filters any record of the action may have it.
func (q *auditQuery) selects(r api.Record) bool {
	ofAction := r.TaskID != "" && r.Shard != ledger.ControlShard && r.RulePack != compliance.Ranking
	accepted := r.Code == "" || r.To != r.From || isRefusal(&r)
	deletion := r.Verb == ledger.VerbErase || r.Verb == ledger.VerbEvict || r.Verb == ledger.VerbNote
	if !ofAction || !accepted || deletion {
		return false
	}
	return audit.Selects(&q.filter, &r) && (q.filter.AgentID+q.filter.SessionID != "" || q.cites(r))
}

// auditQueryTime is the time after which a query returns a short page with a cursor.
const auditQueryTime = 5 * time.Second

func (f *adapter) queryAudit(ctx context.Context, r *ops.Request, _ none) (any, error) {
	q, err := parseAuditQuery(r.Query)
	if err != nil {
		return nil, err
	}
	entries := []object{}
	examined := map[string]bool{} // task IDs
	for end := time.Now().Add(auditQueryTime); ; {
		page, err := audit.ListOp.Call(ctx, f.table, q.filter)
		if err != nil {
			return nil, err
		}
		response := func(cursor string) object {
			return object{"entries": entries, "count": len(entries), "next_cursor": orNull(cursor), "archived": append([]api.Archived{}, page.Archived...)}
		}
		for _, x := range page.Records {
			if !q.after.precedes(&x) || !q.selects(x) || examined[x.TaskID] {
				continue
			}
			examined[x.TaskID] = true
			entry, err := f.entryAt(ctx, q, &x)
			switch {
			case err != nil:
				return nil, err
			case entry == nil:
			case len(entries) == q.limit:
				return response(fmt.Sprintf(cursorFormat, x.Shard, x.Seq-1) + "." + q.filter.Cursor), nil
			default:
				entries = append(entries, entry)
			}
		}
		q.filter.Cursor = page.NextCursor
		if page.NextCursor == "" {
			return response(""), nil
		}
		if time.Now().After(end) {
			return response(fmt.Sprintf(cursorFormat, q.after.shard, q.after.seq) + "." + page.NextCursor), nil
		}
	}
}

// entryAt returns the entry of a record's action, or nil if the query does not list the action at that record.
func (f *adapter) entryAt(ctx context.Context, q *auditQuery, at *api.Record) (object, error) {
	records, err := f.recordsOf(ctx, at.TaskID)
	first := slices.IndexFunc(records, q.selects)
	if err != nil || first < 0 || records[first].Seq != at.Seq || !slices.ContainsFunc(records, q.cites) {
		return nil, err
	}
	t, err := tasks.GetOp.Call(ctx, f.table, ops.Wait{ID: at.TaskID})
	if e := problem.FromOrNil(err); e != nil && e.Retry != api.RetryNo {
		return nil, e
	}
	available := err == nil && !t.Erased && !t.Evicted
	if !available {
		t = recordedTask(records)
	}
	entry := auditEntry(&t, records)
	if level := q.filter.GuaranteeLevel; entry == nil || level != "" && level != t.Guarantee { // a rule may have raised it
		return nil, nil
	}
	entry["task_available"] = available
	entry["refused"] = t.State == ""
	return entry, nil
}
