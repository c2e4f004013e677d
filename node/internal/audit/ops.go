package audit

import (
	"context"
	"io"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Audit log"}

// backuper streams the backup of a shard. The node implements it.
type backuper interface {
	Backup(ctx context.Context, shard uint32, w io.Writer) error
}

// ExportQuery selects the records to export, either by filter or up to the log sizes of a
// checkpoint.
type ExportQuery struct {
	api.AuditFilter
	Sizes string `query:"sizes"`
}

// ExportInput is the input of a filtered export, which calls the function Each for every matching record.
type ExportInput struct {
	Filter api.AuditFilter
	Each   func(api.Record) error
}

// ExportAllInput is the input of a full export, which writes each shard's log up to a given size to the writer To.
type ExportAllInput struct {
	Sizes map[uint32]uint64
	To    io.Writer
}

type backupQuery struct {
	Cut string `query:"cut" doc:"Read the shard from this cut; see POST /v1/backups/cuts"`
}

// BackupInput is the input of a backup, which writes one shard to the writer To.
type BackupInput struct {
	Shard uint32
	To    io.Writer
}

// EventsInput is the input of an event stream. The callback Ready gets the starting position, and Each the events.
type EventsInput struct {
	api.EventRequest
	Ready func(id string)
	Each  func(api.Event) error
}

// eventQuery selects the events to stream. From is "start" for all events, or empty for new events
// only.
type eventQuery struct {
	AgentID   string `query:"agent_id"`
	Verb      string `query:"verb"`
	TaskID    string `query:"task_id"`
	FleetID   string `query:"fleet_id"`
	SessionID string `query:"session_id"`
	From      string `query:"from"`
}

// HeadsAnswer lists the tree heads of a node.
type HeadsAnswer struct {
	Heads []api.LedgerHead `json:"heads"`
}

// ProofQuery selects an inclusion proof or a consistency proof.
type ProofQuery struct {
	Shard    *uint32 `query:"shard"`
	Seq      uint64  `query:"seq"`
	FromSize *uint64 `query:"from_size"`
}

// HeadsQuery selects the log sizes of tree heads; see [ParseSizes].
type HeadsQuery struct {
	Node  string `query:"node"`
	Sizes string `query:"sizes"`
}

// Operations on the audit log.
var (
	ListOp = ops.Declare(Ops, "list_records", "GET /v1/audit", "List audit records.",
		ops.Audit, ops.InFleet("FleetID"), (*Audit).readable, ops.StaleReads)
	ExportOp = ops.Declare(Ops, "export_records", "GET /v1/audit/export", "Export the audit log as NDJSON with canonical bytes. Without a filter, the export covers the whole log up to sizes (SHARD:SIZE,…) and can be verified offline; for a token of one fleet, it has only the hashes of the records outside that fleet.",
		ops.Audit, ops.InFleet("Filter.FleetID"), ops.NoOutput((*Audit).exportReadable), ops.Custom[ExportQuery, api.Record])
	ExportAllOp = ops.Declare(Ops, "export_all_records", "", "Export the whole audit log.",
		ops.Audit, ops.ByHandler, ops.NoOutput(func(n *Audit, ctx context.Context, in ExportAllInput) error { return n.Export(ctx, in.Sizes, in.To) }))
	CheckpointOp = ops.Declare(Ops, "audit_checkpoint", "GET /v1/audit/checkpoint", "Create an audit checkpoint: a signed note (text/plain) of all shards' tree heads, cosigned by the other nodes.",
		ops.Audit, ops.ByHandler, ops.NoInput((*Audit).Checkpoint), ops.Custom[ops.None, ops.None])
	KeysOp = ops.Declare(Ops, "audit_keys", "GET /v1/audit/keys", "Get the public keys that verify audit checkpoints (text/plain, one per line).",
		ops.Audit, ops.ByHandler, ops.NoInput((*Audit).AuditKeys), ops.Custom[ops.None, ops.None])
	ProofOp = ops.Declare(Ops, "audit_proof", "GET /v1/audit/proof", "Get an inclusion proof for a record (shard, seq) or a consistency proof for a shard's log (shard, from_size).",
		ops.Audit, ops.ByHandler, func(n *Audit, ctx context.Context, q ProofQuery) (any, error) {
			switch {
			case q.Shard == nil || (q.Seq != 0) == (q.FromSize != nil):
				return nil, problem.BadParameter.Errorf("a proof requires shard and exactly one of seq and from_size")
			case q.Seq == 0:
				return n.ProveConsistency(ctx, *q.Shard, *q.FromSize)
			}
			return n.ProveRecord(ctx, *q.Shard, q.Seq)
		})
	HeadsOp = ops.Declare(Ops, "ledger_heads", "GET /v1/audit/heads", "Get the tree heads of the responding node, or of the member named in node, either current or at the given sizes (SHARD:SIZE,…).",
		ops.Audit, ops.ByHandler, func(n *Audit, ctx context.Context, q HeadsQuery) (HeadsAnswer, error) {
			v, err := n.inspect(ctx, q.Node, inspection{Sizes: q.Sizes})
			return HeadsAnswer{Heads: v.Heads}, err
		})
	_ = ops.Declare(Ops, "verify_ledger", "GET /v1/audit/verify", "Verify the audit log on the disk of the responding node, or of the member named in node.",
		ops.Audit, ops.ClusterWide, func(n *Audit, ctx context.Context, q VerifyQuery) (api.LedgerVerification, error) {
			return n.inspect(ctx, q.Node, inspection{Verify: true})
		})
	BackupOp = ops.Declare(Ops, "backup", "GET /v1/backup/{shard}", "Stream a backup of one shard, for `quorate backup`. The responding node fetches it from the shard's leader.",
		ops.Operate, ops.ClusterWide, ops.NoOutput(func(n backuper, ctx context.Context, in BackupInput) error { return n.Backup(ctx, in.Shard, in.To) }),
		ops.Custom[backupQuery, ops.None])
	EventsOp = ops.Declare(Ops, "events", "GET /v1/events", "Stream the responding node's audit records as server-sent events. Resume with the Last-Event-ID header, or use from=start for all records. Records of tokens, keys, credentials and other configuration require the role auditor.",
		ops.View, ops.InFleet("Filter.FleetID"), ops.NoOutput(func(n *Audit, ctx context.Context, in EventsInput) error {
			return n.Events(ctx, in.EventRequest, in.Ready, in.Each)
		}),
		ops.Custom[eventQuery, ops.None])
	_ = ops.Declare(Ops, "archive_records", "POST /v1/audit/archive", "Archive the responding node's expired audit records and remove them from its journals.",
		ops.Operate, ops.ClusterWide, ops.NoInput((*Audit).Archive))
	ArchivedOp = ops.Declare(Ops, "archived_records", "GET /v1/audit/archive", "List the audit records that were removed from the journals, and their archives.",
		ops.Audit, ops.ByHandler, ops.NoInput((*Audit).Archived))
)

// maxSizes limits the number of shards in the sizes parameter.
const maxSizes = 1024

// ParseSizes parses a list of per-shard log sizes, such as 0:12,1:400.
func ParseSizes(list string) (map[uint32]uint64, error) {
	if list == "" {
		return nil, nil
	}
	sizes := map[uint32]uint64{}
	for part := range strings.SplitSeq(list, ",") {
		a, b, ok := strings.Cut(part, ":")
		shard, err1 := strconv.ParseUint(a, 10, 32)
		size, err2 := strconv.ParseUint(b, 10, 63)
		if !ok || err1 != nil || err2 != nil || len(sizes) == maxSizes {
			return nil, problem.BadParameter.Errorf("sizes=%q is not SHARD:SIZE,…", list)
		}
		sizes[uint32(shard)] = size
	}
	return sizes, nil
}
