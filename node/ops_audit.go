package node

import (
	"context"
	"io"

	"github.com/quorate/quorate/node/api"
)

// Audit lists records of this node's ledger.
func (n *Node) Audit(ctx context.Context, f api.AuditFilter) (api.RecordPage, error) {
	return on(n, func(c *core) (api.RecordPage, error) { return c.audit.Audit(ctx, f) })
}

// ExportAudit streams records with their canonical bytes.
func (n *Node) ExportAudit(ctx context.Context, f api.AuditFilter, fn func(api.Record) error) error {
	return do(n, func(c *core) error { return c.audit.ExportAudit(ctx, f, fn) })
}

// Export streams an audit export.
func (n *Node) Export(ctx context.Context, sizes map[uint32]uint64, w io.Writer) error {
	return do(n, func(c *core) error { return c.audit.Export(ctx, sizes, w) })
}

// Checkpoint creates an audit checkpoint, signed by this node and its peers.
func (n *Node) Checkpoint(ctx context.Context) ([]byte, error) {
	return on(n, func(c *core) ([]byte, error) { return c.audit.Checkpoint(ctx) })
}

// AuditKeys returns the public keys that verify audit checkpoints.
func (n *Node) AuditKeys(ctx context.Context) (string, error) {
	return on(n, func(c *core) (string, error) { return c.audit.AuditKeys(ctx) })
}

// Prove returns an inclusion proof for record seq. If seq is 0, it instead proves that the log extends the
// earlier tree whose size is the parameter from. The result has a type from package ledger/proof.
func (n *Node) Prove(ctx context.Context, shard uint32, seq, from uint64) (any, error) {
	return on(n, func(c *core) (any, error) {
		if seq == 0 {
			return c.audit.ProveConsistency(ctx, shard, from)
		}
		return c.audit.ProveRecord(ctx, shard, seq)
	})
}

// LedgerHeads returns the head of each shard's audit log on this node.
func (n *Node) LedgerHeads(ctx context.Context) ([]api.LedgerHead, error) {
	return on(n, func(c *core) ([]api.LedgerHead, error) { return c.audit.LedgerHeads(ctx) })
}

// LedgerHeadsAt returns the shards' tree heads at the given record counts.
func (n *Node) LedgerHeadsAt(ctx context.Context, sizes map[uint32]uint64) ([]api.LedgerHead, error) {
	return on(n, func(c *core) ([]api.LedgerHead, error) { return c.audit.LedgerHeadsAt(ctx, sizes) })
}

// VerifyLedger re-reads and verifies this node's audit hash chains.
func (n *Node) VerifyLedger(ctx context.Context) (api.LedgerVerification, error) {
	return on(n, func(c *core) (api.LedgerVerification, error) { return c.audit.VerifyLedger(ctx) })
}

// Events streams audit records to fn as they are applied.
func (n *Node) Events(ctx context.Context, q api.EventRequest, ready func(id string), fn func(api.Event) error) error {
	return do(n, func(c *core) error { return c.audit.Events(ctx, q, ready, fn) })
}

// Archive immediately moves audit records whose retention has expired from this node's journals to
// its archive.
func (n *Node) Archive(ctx context.Context) (api.ArchivePage, error) {
	return on(n, func(c *core) (api.ArchivePage, error) { return c.audit.Archive(ctx) })
}

// Archived lists the ranges of audit records that were removed from the journals.
func (n *Node) Archived(ctx context.Context) (api.ArchivePage, error) {
	return on(n, func(c *core) (api.ArchivePage, error) { return c.audit.Archived(ctx) })
}
