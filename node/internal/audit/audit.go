package audit

import (
	"context"
	"encoding/hex"
	"errors"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// A node reads the audit log from its own journal for shards that it replicates, and from the
// leader for the others. Journals are identical on all replicas up to the applied index.
// Verification covers only the node's own journals.

// errPageFull stops an iteration over records.
var errPageFull = errors.New("page is full")

// Audit returns one page of records, ordered by shard and sequence number.
func (n *Audit) Audit(ctx context.Context, f api.AuditFilter) (api.RecordPage, error) {
	page := api.RecordPage{Records: []api.Record{}}
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return page, err
	}
	list, some, err := terms(&f)
	if err != nil {
		return page, err
	}
	if f.Shard >= int(n.Shards()) {
		return page, problem.NoShard(uint32(f.Shard))
	}
	if err := n.auditBarrier(ctx, f.Shard); err != nil {
		return page, err
	}
	if err := n.checkVerb(ctx, &f); err != nil {
		return page, err
	}
	if some {
		return n.find(ctx, f, list, limit)
	}
	cur, err := problem.OpenCursor(n.CursorKey, "audit", f.Cursor)
	if err != nil {
		return page, err
	}
	if page.Archived, err = n.archivedOf(ctx, f.Shard); err != nil {
		return page, err
	}
	var last problem.Cursor
	err = n.walkRecords(ctx, f, cur, func(r api.Record, at problem.Cursor) error {
		if len(page.Records) == limit {
			page.NextCursor = last.Seal(n.CursorKey)
			return errPageFull
		}
		r.Bytes = nil
		page.Records = append(page.Records, r)
		last = at
		return nil
	})
	if errors.Is(err, errPageFull) {
		err = nil
	}
	return page, err
}

// ExportAudit streams records, including the raw bytes that their hashes cover.
func (n *Audit) ExportAudit(ctx context.Context, f api.AuditFilter, fn func(api.Record) error) error {
	if _, _, err := terms(&f); err != nil {
		return err
	}
	if err := n.checkVerb(ctx, &f); err != nil {
		return err
	}
	return n.walkRecords(ctx, f, problem.Cursor{}, func(r api.Record, _ problem.Cursor) error { return fn(r) })
}

// archivedOf lists the archived record ranges of the given shard, or of all shards if the number is negative.
func (n *Audit) archivedOf(ctx context.Context, only int) (list []api.Archived, err error) {
	for shard := range n.Shards() {
		if only >= 0 && uint32(only) != shard {
			continue
		}
		f, err := n.floorOf(ctx, shard)
		if err != nil {
			return nil, err
		}
		if x := f.archived(shard); x != nil {
			list = append(list, *x)
		}
	}
	return list, nil
}

// walkRecords calls fn for every record after cur that matches f, passing the cursor that follows
// the record. It verifies the hash chain as it goes, so an altered journal yields an error and
// never a truncated list.
func (n *Audit) walkRecords(ctx context.Context, f api.AuditFilter, cur problem.Cursor, fn func(api.Record, problem.Cursor) error) error {
	if f.Shard >= int(n.Shards()) {
		return problem.NoShard(uint32(f.Shard))
	}
	for shard := range n.Shards() {
		if shard < cur.Shard || f.Shard >= 0 && uint32(f.Shard) != shard {
			continue
		}
		var fnErr error
		start, err := n.floorOf(ctx, shard)
		if err != nil {
			return err
		}
		from := start.position
		if shard == cur.Shard && cur.Seq > 0 && len(cur.After) == len(from.head.Hash) {
			from = position{offset: cur.Offset, head: ledger.Head{Seq: cur.Seq, Hash: [32]byte(cur.After)}}
		}
		bad, err := n.walkShard(ctx, shard, from, func(r *ledger.Record, body []byte, at position) bool {
			if x := renderRecord(r, body); selects(&f, &x) {
				if fnErr = n.fillNote(ctx, &x); fnErr == nil {
					fnErr = fn(x, problem.Cursor{Kind: "audit", Shard: shard, Seq: at.head.Seq, Offset: at.offset, After: at.head.Hash[:]})
				}
			}
			return fnErr == nil
		})
		switch {
		case fnErr != nil:
			return fnErr
		case err != nil:
			return err
		case bad != nil:
			return n.errCorrupt(bad)
		}
	}
	return nil
}

// position is a point between two records: the journal offset of the next record and the hash chain head so
// far. Journals are byte-identical on all nodes, so a position is valid on any of them.
type position struct {
	offset int64
	head   ledger.Head
}

// visitor receives a record and the position after it. It returns false to stop.
type visitor func(r *ledger.Record, body []byte, at position) bool

// walkShard reads a shard's journal from the given position and verifies the hash chain. It returns the first
// record that fails verification, if any.
func (n *Audit) walkShard(ctx context.Context, shard uint32, from position, fn visitor) (bad *api.BadRecord, err error) {
	var j raftstore.Journal = RemoteJournal{ctx, n, shard}
	if own := n.Store.Journal(shard); own != nil {
		j = own
	}
	if from.offset > j.Size() {
		return nil, nil // this replica is behind the position
	}
	return n.walkJournal(ctx, shard, j.Read, from, fn)
}

// walkJournal is walkShard for any source of records.
func (n *Audit) walkJournal(ctx context.Context, shard uint32, read func(int64, func(offset, next int64, record []byte) bool) error, from position, fn visitor) (bad *api.BadRecord, err error) {
	err = read(from.offset, func(_, next int64, b []byte) bool {
		head, r, body, verr := ledger.VerifyChain(shard, from.head, b)
		if verr != nil {
			bad = &api.BadRecord{Shard: shard, Seq: from.head.Seq + 1, Reason: verr.Error()}
			return false
		}
		from = position{offset: next, head: head}
		return fn(r, body, from) && ctx.Err() == nil
	})
	if errors.Is(err, raftstore.ErrTrimmed) {
		return nil, n.errTrimmed(shard)
	}
	if errors.Is(err, raftstore.ErrCorrupt) {
		return &api.BadRecord{Shard: shard, Seq: from.head.Seq + 1, Reason: err.Error()}, nil
	}
	if err == nil {
		err = ctx.Err()
	}
	return bad, err
}

// RaiseAuditFormat proposes upgrading a shard that this node leads to the newest record format.
func (n *Audit) RaiseAuditFormat(shard uint32) {
	var have uint8
	if shard == spec.ControlShard {
		n.Control.View(func(c *control.Control) { have = c.AuditVersion() })
	} else {
		m := n.TaskShard(shard)
		if m == nil {
			return // the replica was removed concurrently
		}
		m.View(func(t *task.Tasks) { have = t.AuditVersion() })
	}
	if have < ledger.AuditFormatNow {
		n.Propose(shard, []ledger.Command{&ledger.AuditFormat{Version: ledger.AuditFormatNow}})
	}
}

func renderRecord(r *ledger.Record, body []byte) api.Record {
	hash := ledger.LeafHash(body)
	x := api.Record{Shard: r.Shard, Seq: r.Seq, Index: r.Index, Time: spec.TimeOf(r.TimeMillis), Verb: r.Verb, FleetID: r.Fleet,
		AgentID: r.Agent, Actor: r.Actor, Epoch: r.Epoch, Attempt: int(r.Attempt),
		Detail: r.Detail, StolenFrom: r.StolenFrom, Hash: hex.EncodeToString(hash[:]), Bytes: body}
	if !r.Task.IsZero() {
		x.Action, x.Target, _ = api.SplitCapability(r.Capability)
		x.TaskID = r.Task.String()
		x.Guarantee = r.Guarantee.String()
	}
	if r.Code != ledger.OK {
		x.Code = r.Code.String()
	}
	x.From, x.To = stateName(r.From), stateName(r.To)
	if r.AssignedMillis != 0 {
		x.AssignedAt = spec.TimeOf(r.AssignedMillis)
	}
	if r.StartedMillis != 0 {
		x.StartedAt = spec.TimeOf(r.StartedMillis)
	}
	x.Request, x.Result, x.Params = hexDigest(&r.RequestDigest), hexDigest(&r.ResultDigest), hexDigest(&r.ParamsDigest)
	x.Approver, x.SessionID, x.Classification, x.RegulationRefs = r.Approver, r.Session, r.Classification, r.Regulations
	x.RulePack, x.Evidence = r.Pack, r.Evidence
	x.StolenFromLoad, x.StolenToLoad = r.FromLoad, r.ToLoad
	x.TokenID, x.Object, x.Old, x.New = r.Token, r.Object, r.Old, r.New
	if r.Provenance != "" {
		p := ledger.DecodeProvenance([]byte(r.Provenance))
		x.Requesters, x.RequesterTokenIDs, x.Creators, x.Sponsors, x.InheritedClasses = p.Requesters, p.Tokens, p.Creators, p.Sponsors, p.Classes
		x.Customer = p.Customer
		x.ForeignCustomer = p.ForeignCustomer
		for _, id := range p.Ancestors {
			x.AncestorTaskIDs = append(x.AncestorTaskIDs, id.String())
		}
	}
	for _, id := range []struct {
		to *string
		id ledger.TaskID
	}{{&x.ParentTaskID, r.Parent}, {&x.VerifyTaskID, r.VerifyTask}, {&x.RollbackTaskID, r.RollbackTask}} {
		if !id.id.IsZero() {
			*id.to = id.id.String()
		}
	}
	return x
}

func hexDigest(h *[32]byte) string {
	if *h == ([32]byte{}) {
		return ""
	}
	return hex.EncodeToString(h[:])
}

func stateName(s ledger.State) string {
	if s == 0 {
		return ""
	}
	return s.String()
}

// LedgerHeads returns the Merkle tree head of each local shard. At audit level "log" it returns the
// journal heads and their checksums instead.
func (n *Audit) LedgerHeads(context.Context) ([]api.LedgerHead, error) {
	heads := make([]api.LedgerHead, 0, n.Shards())
	for _, shard := range n.Store.Shards() {
		if l, err := n.MerkleLog(shard); err == nil {
			h := l.Head()
			heads = append(heads, api.LedgerHead{Shard: shard, Size: h.Size, Hash: hex.EncodeToString(h.Root[:])})
			continue
		}
		h := n.Head(shard)
		heads = append(heads, api.LedgerHead{Shard: shard, Size: h.Seq, Hash: hex.EncodeToString(h.Hash[:])})
	}
	return heads, nil
}

// Head returns the hash chain head of a shard's local replica.
func (n *Audit) Head(shard uint32) (h ledger.Head) {
	if shard == spec.ControlShard {
		n.Control.View(func(c *control.Control) { h = c.Head() })
	} else if m := n.TaskShard(shard); m != nil {
		m.View(func(t *task.Tasks) { h = t.Head() })
	}
	return h
}
