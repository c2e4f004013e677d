package ledger

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
)

// At is a command's position and timestamp in the log.
type At struct {
	Index, Term uint64
	TimeMillis  int64 // set by the proposer; ledger time never decreases
}

// Head is the end of an audit chain: the number of records and the hash of the last one.
// A chain without records has the hash of [NewChain].
type Head struct {
	Seq  uint64
	Hash [32]byte
}

// KV is one row of the state checkpoint. It is a type alias so that the store can accept large
// batches without converting them.
type KV = struct{ Key, Value []byte }

// Cold reads the state checkpoint, which must contain the rows of every thawed Freeze. It is safe
// for concurrent use.
type Cold interface {
	// Get returns a copy of the value.
	Get(key []byte) (value []byte, found bool, err error)
	// Scan calls fn for each row in [from, to), in key order, until fn returns false. key and value
	// are valid only during the call.
	Scan(from, to []byte, fn func(key, value []byte) bool) error
}

// A request to release a reservation, withdraw a candidacy or deregister an agent can be delayed in
// the network until after its sender has acquired the same resource again. Each such resource
// therefore has a revision: the log index of the last command that requested it. An AsOf command
// carries a log index read before the command was first sent, and ignores resources with a later
// revision.

const (
	kindUnreserveAsOf       kind = 170
	kindLeaderResignAsOf    kind = 171
	kindAgentDeregisterAsOf kind = 172
	kindLeaderRenew         kind = 173
)

// revision returns the revision that the command at index assigns: 0 before Format3.
func (j *journal) revision(index uint64) uint64 {
	if j.rules < Format3 {
		return 0
	}
	return index
}

// appendRevision appends a revision to a row. Revision 0 is omitted, so such rows keep their
// released encoding.
func appendRevision(dst []byte, revision uint64) []byte {
	if revision == 0 {
		return dst
	}
	return appendUint(dst, revision)
}

func readRevision(r *reader) uint64 {
	if r.err != nil || len(r.rest()) == 0 {
		return 0
	}
	revision := r.uint()
	if revision == 0 {
		r.fail("revision 0 is not stored")
	}
	return revision
}

const kindClockStep kind = 226

// ClockStep moves a shard's ledger time forward to ToMillis, after a clock correction or a suspend. The
// skipped time does not count against durations that are running, because their holders measure them with
// their own clocks: reservations, fleet leader terms, message lifetimes, retry delays and the time for which a
// former holder may still perform an effect. Submitted deadlines and start times stay as they are.
//
// The leader proposes it in an entry that has the time before the step. A repeated command has no effect.
// Since format 3.
type ClockStep struct{ ToMillis int64 }

func (*ClockStep) kind() kind { return kindClockStep }

// Append implements Command.
func (c *ClockStep) Append(dst []byte) []byte {
	return appendInt(appendHead(dst, kindClockStep), c.ToMillis)
}

func (c *ClockStep) read(r *reader) { c.ToMillis = r.int() }

// SkippedTime is an interval of ledger time that a [ClockStep] skipped.
type SkippedTime struct{ FromMillis, ToMillis int64 }

// Millis returns the length of the interval.
func (s SkippedTime) Millis() int64 { return s.ToMillis - s.FromMillis }

// postpone adds the skipped time to an expiry that has not passed, and reports whether it did.
func (s SkippedTime) postpone(end *int64) bool {
	if *end <= s.FromMillis {
		return false
	}
	*end += s.Millis()
	return true
}

func (s SkippedTime) detail() string {
	return fmt.Sprintf("the clock moved forward by %d ms", s.Millis())
}

func (s *SkippedTime) key() string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(s.ToMillis)))
}

func (s *SkippedTime) append(dst []byte) []byte {
	return appendInt(appendInt(dst, s.FromMillis), s.ToMillis)
}

func (s *SkippedTime) read(r *reader) { s.FromMillis, s.ToMillis = r.int(), r.int() }

const kindClusterRestored kind = 110

// ClusterRestored is the first command in every shard of a cluster restored from a backup or a
// surviving node. It records the new cluster and its members, and revokes all leases of the old
// cluster. With a zero From, it reports a salvaged log instead: the shard has lost history in the same
// way, but the cluster keeps its ID and members.
type ClusterRestored struct {
	ClusterID, From [16]byte // IDs of the new and the old cluster
	Name            string
	Shards          uint32
	Members         []Node
	EpochFloor      uint64 // old leases have at most this epoch; new leases have at least this epoch
	Source          string // human-readable description of the backup or surviving node
}

func (*ClusterRestored) kind() kind { return kindClusterRestored }

// Append implements Command.
func (c *ClusterRestored) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindClusterRestored), c.ClusterID[:]...)
	dst = appendString(append(dst, c.From[:]...), c.Name)
	dst = appendUint(dst, uint64(c.Shards))
	dst = appendUint(dst, uint64(len(c.Members)))
	for i := range c.Members {
		dst = c.Members[i].append(dst)
	}
	return appendString(appendUint(dst, c.EpochFloor), c.Source)
}

func (c *ClusterRestored) read(r *reader) {
	r.fixed(c.ClusterID[:])
	r.fixed(c.From[:])
	c.Name, c.Shards = r.string(), r.uint32()
	if n := r.count(minNodeBytes); n > 0 {
		c.Members = make([]Node, n)
	}
	for i := range c.Members {
		c.Members[i].read(r)
	}
	c.EpochFloor, c.Source = r.uint(), r.text()
}

func (c *ClusterRestored) bad() string {
	switch {
	case c.ClusterID == [16]byte{} || c.ClusterID == c.From || c.Name == "" || len(c.Name) > maxNameBytes || len(c.Source) > maxDetailBytes:
		return fmt.Sprintf("a restored cluster requires a new ID, a name of 1 to %d bytes and a source of at most %d bytes", maxNameBytes, maxDetailBytes)
	case len(c.Members) == 0 || len(c.Members) > maxMembers:
		return fmt.Sprintf("the cluster has %d members; it must have 1 to %d", len(c.Members), maxMembers)
	}
	for i := range c.Members {
		if detail := badNode(&c.Members[i]); detail != "" {
			return detail
		}
	}
	return ""
}

func (c *ClusterRestored) detail() string {
	return cut(fmt.Sprintf("from cluster %s, %s; epochs up to %d are over", hex.EncodeToString(c.From[:]), c.Source, c.EpochFloor), maxDetailBytes)
}

func (c *ClusterRestored) salvaged() bool { return c.From == [16]byte{} }

// Loss is a period whose log entries a shard has lost. Since format 4.
type Loss struct {
	FromMillis, ToMillis int64  // FromMillis is the time of the last entry that was kept; 0: none was
	EpochFloor           uint64 // as in ClusterRestored
	Index, Seq           uint64 // the log entry and the audit record that report the loss
	Salvaged             bool   // the cluster kept its ID
}

// maxLosses limits the losses that a shard remembers. The audit log has all of them.
const maxLosses = 32

// losses is immutable, and ordered from the oldest.
type losses []Loss

func (l losses) last() Loss {
	if len(l) == 0 {
		return Loss{}
	}
	return l[len(l)-1]
}

func (l losses) with(x Loss) losses {
	return append(slices.Clone(l[max(len(l)+1-maxLosses, 0):]), x)
}

func (l losses) append(dst []byte) []byte {
	for _, x := range l {
		dst = appendUint(appendInt(appendInt(dst, x.FromMillis), x.ToMillis), x.EpochFloor)
		dst = appendBool(appendUint(appendUint(dst, x.Index), x.Seq), x.Salvaged)
	}
	return dst
}

func readLosses(r *reader) (l losses) {
	for r.err == nil && len(r.rest()) > 0 {
		l = append(l, Loss{r.int(), r.int(), r.uint(), r.uint(), r.uint(), r.bool()})
	}
	return l
}

const lossDetail = "history after %d is lost: "

// recordLoss writes the shard's record of a loss.
func (j *journal) recordLoss(c *ClusterRestored, index uint64, from, now int64) Loss {
	detail := c.detail()
	if j.rules >= Format4 {
		if c.salvaged() {
			detail = c.Source
		}
		detail = cut(fmt.Sprintf(lossDetail, from)+detail, maxDetailBytes)
	}
	j.write(&Record{Verb: VerbClusterRestored, Index: index, TimeMillis: now, Detail: detail})
	return Loss{from, now, c.EpochFloor, index, j.head.Seq, c.salvaged()}
}

// LostSince returns the [Loss].FromMillis of a record that reports a loss, or 0 if that is unknown.
func (r *Record) LostSince() (millis int64, ok bool) {
	if r.Verb != VerbClusterRestored || !r.Task.IsZero() {
		return 0, false
	}
	_, _ = fmt.Sscanf(r.Detail, lossDetail, &millis) // before format 4, the record has no time
	return millis, true
}
