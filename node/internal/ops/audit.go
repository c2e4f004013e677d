package ops

import (
	"context"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Records holds the query parameters that select audit records.
type Records struct {
	AgentID        string    `query:"agent_id"`
	From           time.Time `query:"from"`
	To             time.Time `query:"to"`
	Verb           string    `query:"verb"`
	TaskID         string    `query:"task_id"`
	FleetID        string    `query:"fleet_id"`
	RegulationRef  string    `query:"regulation_ref"`
	GuaranteeLevel string    `query:"guarantee_level"`
	SessionID      string    `query:"session_id"`
	Action         string    `query:"action"`
	Target         string    `query:"target"`
	Shard          *uint32   `query:"shard"`
	Limit          int       `query:"limit"`
	Cursor         string    `query:"cursor"`
}

// Filter converts q to an [api.AuditFilter].
func (q *Records) Filter() api.AuditFilter {
	f := api.AuditFilter{AgentID: q.AgentID, From: q.From, To: q.To, Verb: q.Verb, TaskID: q.TaskID, FleetID: q.FleetID, RegulationRef: q.RegulationRef,
		GuaranteeLevel: q.GuaranteeLevel, SessionID: q.SessionID, Action: q.Action, Target: q.Target, Limit: q.Limit, Cursor: q.Cursor, Shard: -1}
	if q.Shard != nil {
		f.Shard = int(*q.Shard)
	}
	return f
}

// Export selects the records to export, either by filter or up to the log sizes of a checkpoint.
type Export struct {
	Records
	Sizes string `query:"sizes"`
}

// EventQuery selects the events to stream. From is "start" for all events, or empty for new events
// only.
type EventQuery struct {
	AgentID   string `query:"agent_id"`
	Verb      string `query:"verb"`
	TaskID    string `query:"task_id"`
	FleetID   string `query:"fleet_id"`
	SessionID string `query:"session_id"`
	From      string `query:"from"`
}

type headsAnswer struct {
	Heads []api.LedgerHead `json:"heads"`
}

type proofQuery struct {
	Shard    *uint32 `query:"shard"`
	Seq      uint64  `query:"seq"`
	FromSize *uint64 `query:"from_size"`
}

func auditTable(b Backend) []Operation {
	return []Operation{
		row("GET", "/v1/audit", "list_records", "List audit records.", Audit, func(ctx context.Context, q Records) (api.RecordPage, error) { return b.Audit(ctx, q.Filter()) }).fleetScoped().read(),
		stream[Export]("GET", "/v1/audit/export", "export_records", "Export the audit log as NDJSON with canonical bytes. Without a filter, the export covers the whole log up to sizes (SHARD:SIZE,…) and can be verified offline.", Audit, reflect.TypeFor[api.Record]()).fleetScoped(),
		stream[none]("GET", "/v1/audit/checkpoint", "audit_checkpoint", "Create an audit checkpoint: a signed note (text/plain) of all shards' tree heads, cosigned by the other nodes.", Audit, nil),
		stream[none]("GET", "/v1/audit/keys", "audit_keys", "Get the public keys that verify audit checkpoints (text/plain, one per line).", Audit, nil),
		row("GET", "/v1/audit/proof", "audit_proof", "Get an inclusion proof for a record (shard, seq) or a consistency proof for a shard's log (shard, from_size).", Audit, func(ctx context.Context, q proofQuery) (any, error) {
			if q.Shard == nil || (q.Seq != 0) == (q.FromSize != nil) {
				return nil, problem.BadParameter("a proof requires shard and exactly one of seq and from_size")
			}
			var from uint64
			if q.FromSize != nil {
				from = *q.FromSize
			}
			return b.Prove(ctx, *q.Shard, q.Seq, from)
		}),
		row("GET", "/v1/audit/heads", "ledger_heads", "Get the responding node's tree heads, either current or at the given sizes (SHARD:SIZE,…).", Audit,
			func(ctx context.Context, q struct {
				Sizes string `query:"sizes"`
			}) (headsAnswer, error) {
				sizes, err := Sizes(q.Sizes)
				if err != nil {
					return headsAnswer{}, err
				}
				if sizes == nil {
					v, err := b.LedgerHeads(ctx)
					return headsAnswer{v}, err
				}
				v, err := b.LedgerHeadsAt(ctx, sizes)
				return headsAnswer{v}, err
			}),
		row("GET", "/v1/audit/verify", "verify_ledger", "Verify the responding node's audit log on disk.", Audit, func(ctx context.Context, _ none) (api.LedgerVerification, error) {
			return b.VerifyLedger(ctx)
		}),
		stream[struct {
			Shard string `path:"shard"`
		}]("GET", "/v1/backup/{shard}", "backup", "Stream a backup of one shard, for `quorate backup`. Only the shard's leader serves this request.", Operate, nil),
		stream[EventQuery]("GET", "/v1/events", "events", "Stream the responding node's audit records as server-sent events. Resume with the Last-Event-ID header, or use from=start for all records.", Look, nil).fleetScoped(),
		row("POST", "/v1/audit/archive", "archive_records", "Archive the responding node's expired audit records and remove them from its journals.", Operate, func(ctx context.Context, _ none) (api.ArchivePage, error) {
			return b.Archive(ctx)
		}),
		row("GET", "/v1/audit/archive", "archived_records", "List the audit records that were removed from the journals, and their archives.", Audit, func(ctx context.Context, _ none) (api.ArchivePage, error) {
			return b.Archived(ctx)
		}),
	}
}

// maxSizes limits the number of shards in the sizes parameter.
const maxSizes = 1024

// Sizes parses a list of per-shard log sizes, such as 0:12,1:400.
func Sizes(text string) (map[uint32]uint64, error) {
	if text == "" {
		return nil, nil
	}
	sizes := map[uint32]uint64{}
	for part := range strings.SplitSeq(text, ",") {
		a, b, ok := strings.Cut(part, ":")
		shard, err1 := strconv.ParseUint(a, 10, 32)
		size, err2 := strconv.ParseUint(b, 10, 63)
		if !ok || err1 != nil || err2 != nil || len(sizes) == maxSizes {
			return nil, problem.BadParameter("sizes=%q is not SHARD:SIZE,…", text)
		}
		sizes[uint32(shard)] = size
	}
	return sizes, nil
}
