package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/raftstore"
	"golang.org/x/mod/sumdb/tlog"
)

// Audit journals are byte-identical on all nodes, so a damaged journal is repaired with records
// from a peer. A fetched record is checked against the leaf hash stored when the record was
// written. The repaired journal must also match the state machine's chain head.

// repairInterval is the minimum time between repairs of a shard's journal.
const repairInterval = time.Minute

// repairLimiter rate-limits journal repairs. For each shard, the field Next holds the earliest time of the
// next attempt, or the zero time while a repair is running.
type repairLimiter struct {
	sync.Mutex
	Next map[uint32]time.Time
}

// begin reports whether a repair may start. If so, the caller must call m.end after the repair.
func (m *repairLimiter) begin(shard uint32, now time.Time) bool {
	m.Lock()
	defer m.Unlock()
	if next, ok := m.Next[shard]; ok && (next.IsZero() || now.Before(next)) {
		return false
	}
	if m.Next == nil {
		m.Next = map[uint32]time.Time{}
	}
	m.Next[shard] = time.Time{}
	return true
}

func (m *repairLimiter) end(shard uint32, now time.Time) {
	m.Lock()
	defer m.Unlock()
	m.Next[shard] = now.Add(repairInterval)
}

// errCorrupt returns the error for a damaged record and starts a repair.
func (n *Audit) errCorrupt(bad *api.BadRecord) error {
	e := problem.Corrupt(bad)
	n.RepairJournal(bad.Shard, e)
	return e.WithHint("%s", n.DamageHint())
}

// DamageHint returns the hint for a damaged local journal: how it is repaired, and what to do if
// the repair fails.
func (n *Audit) DamageHint() string {
	if len(n.Others()) == 0 {
		return "there is no other node to repair it from: " + problem.RescueNode + ". If the error persists, " + problem.RestoreNode
	}
	return "the node repairs it from its peers and logs when it has finished. If the error persists: " + problem.ReplaceNode(n.ID.NodeID)
}

// RepairJournal starts a background repair of a shard's local journal and returns immediately. The repair
// retries with backoff until a peer supplies the records.
func (n *Audit) RepairJournal(shard uint32, what error) {
	if n.Store.Journal(shard) == nil || !n.MerkleLogs.RepairLimit.begin(shard, n.Cfg.Now()) {
		return
	}
	n.Cfg.Logger.Error("audit journal is damaged; repairing it from peers", "layer", "L7", "shard", shard, "error", what)
	n.Background(func() {
		defer func() { n.MerkleLogs.RepairLimit.end(shard, n.Cfg.Now()) }()
		logged := ""
		for wait := time.Second; n.Ctx.Err() == nil; wait = min(2*wait, repairInterval) {
			m := repairer{n: n, ctx: n.Ctx, shard: shard, log: n.MerkleLogs.opened(shard)}
			err := m.run()
			if err == nil {
				n.MerkleLogs.clearDamage(shard)
				if n.JournalRepaired != nil {
					n.JournalRepaired(what.Error())
				}
				n.Cfg.Logger.Warn("audit journal repaired", "layer", "L7", "shard", shard, "records", m.repaired, "first", m.first,
					"altered", m.evidence(), "hashes_rebuilt", m.renew)
				return
			}
			if err.Error() != logged && n.Ctx.Err() == nil {
				logged = err.Error()
				n.reportLost(what)
				n.Cfg.Logger.Error("audit journal repair failed; retrying", "layer", "L7", "shard", shard, "error", err, "hint", n.DamageHint())
			}
			route.Sleep(n.Ctx, wait)
		}
	})
}

// reportLost calls JournalLost if there is no peer to repair the damage from.
func (n *Audit) reportLost(damage error) {
	if n.JournalLost != nil && len(n.Others()) == 0 {
		n.JournalLost(damage)
	}
}

// clearDamage clears the damage recorded for a shard's journal.
func (t *merkleLogs) clearDamage(shard uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.mu.bad, shard)
}

// repairer scans one journal and rewrites its damaged records.
type repairer struct {
	n        *Audit
	ctx      context.Context
	shard    uint32
	log      *merkle.Log // nil if the shard is not hashed
	at       position
	repaired int
	first    uint64
	renew    bool // the stored hashes are damaged too
	all      bool // ignore the stored hashes and compare every record with a peer's

	fetched [][]byte // records fetched from a peer, starting at the current position
	altered []alteredRecord
}

// alteredRecord holds the bytes that were found in place of a record. They had a valid checksum, which
// indicates tampering rather than a disk fault.
type alteredRecord struct {
	Seq   uint64 `json:"seq"`
	Bytes []byte `json:"bytes"`
}

func (m *repairer) run() error {
	err := m.repairPass()
	if errors.Is(err, errHeadMismatch) { // the stored hashes were recomputed from an altered record
		m.all = true
		err = m.repairPass()
	}
	if err == nil && m.renew && m.log != nil {
		m.log.Renew()
	}
	return err
}

var errHeadMismatch = errors.New("the records do not match the state machine's chain head")

func (m *repairer) repairPass() error {
	want := m.n.Head(m.shard)
	from, err := m.n.FloorHere(m.shard)
	if err != nil {
		return err
	}
	m.at, m.fetched = from.position, nil
	for m.at.head.Seq < want.Seq {
		own, err := m.walk(want.Seq)
		if err != nil {
			return err
		}
		if m.at.head.Seq == want.Seq {
			break
		}
		if err := m.replace(own); err != nil {
			return err
		}
	}
	if m.at.head != want {
		return fmt.Errorf("%d records: %w", want.Seq, errHeadMismatch)
	}
	return nil
}

// walk advances to the first damaged record and returns its bytes, or nil if it is unreadable.
func (m *repairer) walk(last uint64) (own []byte, err error) {
	journal := m.n.Store.Journal(m.shard)
	if journal == nil {
		return nil, problem.NoReplica(m.shard)
	}
	err = journal.Read(m.at.offset, func(_, next int64, b []byte) bool {
		head, _, body, verr := ledger.VerifyChain(m.shard, m.at.head, b)
		if verr != nil || !m.hashed(head.Seq, body) {
			own = bytes.Clone(b)
			return false
		}
		m.pass(next, head)
		return head.Seq < last && m.ctx.Err() == nil
	})
	if errors.Is(err, raftstore.ErrCorrupt) {
		err = nil
	}
	return own, errors.Join(err, m.ctx.Err())
}

func (m *repairer) pass(next int64, head ledger.Head) {
	m.at = position{offset: next, head: head}
	if len(m.fetched) > 0 {
		m.fetched = m.fetched[1:]
	}
}

// hashed reports whether a record matches its stored leaf hash. It returns true if no hash is
// available.
func (m *repairer) hashed(seq uint64, body []byte) bool {
	if m.all {
		return false
	}
	if m.log == nil || m.log.Head().Size < seq {
		return true
	}
	kept, err := m.log.ReadHashes([]int64{tlog.StoredHashIndex(0, int64(seq-1))})
	return err != nil || kept[0] == proof.Leaf(body)
}

// replace overwrites the next record with a peer's copy.
func (m *repairer) replace(own []byte) error {
	r, head, err := m.fetch(own)
	if err != nil {
		return err
	}
	if !bytes.Equal(own, r) {
		if _, err := m.n.Store.MendJournal(m.shard, m.at.offset, r); err != nil {
			return err
		}
		if m.repaired++; m.first == 0 {
			m.first = head.Seq
		}
		if own != nil && len(m.altered) < maxAltered {
			m.altered = append(m.altered, alteredRecord{head.Seq, own})
		}
	}
	m.pass(m.at.offset+raftstore.JournalFrame(r), head)
	return nil
}

// fetch returns the next record from a peer whose copy matches the stored leaf hash. If no copy matches,
// fetch assumes that the stored hash is wrong. That assumption is verified at the end of the repair, when the
// journal is compared with the head of the hash chain.
func (m *repairer) fetch(own []byte) (r []byte, head ledger.Head, err error) {
	verify := func() (fits bool) {
		if len(m.fetched) == 0 {
			return false
		}
		var body []byte
		head, _, body, err = ledger.VerifyChain(m.shard, m.at.head, m.fetched[0])
		if err != nil {
			return false
		}
		r, fits = m.fetched[0], m.hashed(head.Seq, body)
		m.renew = m.renew || !fits
		return fits || bytes.Equal(own, r)
	}
	if verify() {
		return r, head, nil
	}
	errs := []error{errors.New("no node with a replica responded")}
	for _, v := range m.n.Others() {
		if !m.n.Peers.Up(v.RaftID) {
			continue
		}
		a, err := route.CallPeer[recordsRequest, recordsResponse](m.ctx, m.n.Router, v.RaftID, route.MethodRecords, recordsRequest{Shard: m.shard, Offset: m.at.offset})
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", v.NodeID, err))
			continue
		}
		if m.fetched = a.Records; verify() {
			return r, head, nil
		}
	}
	if r == nil {
		return nil, head, fmt.Errorf("record %d: %w", m.at.head.Seq+1, errors.Join(errs...))
	}
	head, _, _, err = ledger.VerifyChain(m.shard, m.at.head, r)
	m.fetched = [][]byte{r}
	return r, head, err
}

// maxAltered limits the number of altered records saved as evidence. At 16 KiB each, they take 16 MiB.
const maxAltered = 1 << 10

// evidence saves the altered records to a file. It returns the path, "none" or an error message.
func (m *repairer) evidence() string {
	if len(m.altered) == 0 {
		return "none"
	}
	var b []byte
	for i := range m.altered {
		line, err := json.Marshal(&m.altered[i])
		if err != nil {
			panic("node: altered record: " + err.Error()) // plain fields always marshal
		}
		b = append(append(b, line...), '\n')
	}
	path := filepath.Join(m.n.MerkleLogs.Dir, fmt.Sprintf("altered-%04d-%012d.jsonl", m.shard, m.altered[0].Seq))
	if err := m.n.MerkleLogs.Fs.Replace(path, b); err != nil {
		return err.Error()
	}
	return path
}
