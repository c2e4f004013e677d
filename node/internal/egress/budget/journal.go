package budget

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
)

// The journal lists the calls that the ledger may not have yet. It is written but never synced, so it
// survives the end of the process but not always that of the machine. Each record is
//
//	length u32, CRC-32 u32 (both of the rest), type u8, number u64, body
//
// in little-endian byte order.
const (
	recordHeader = iota + 1 // number: raft ID; body: 1 if the journal explains all of the node's shares, then the boot ID
	recordStart             // number: call ID; body: a control.Spending with the call's estimate
	recordEnd               // the same with the real usage
	recordBatch             // number: batch number; body: count u32 of the oldest finished calls that it contains

	frameBytes  = 8
	prefixBytes = 9
)

// JournalName is the name of the journal in the data directory.
const JournalName = "calls.journal"

// The journal is rewritten without recorded calls when it has grown this much, or has held them this long.
const (
	compactBytes = 2 << 20
	compactAfter = 10 * time.Second
)

// journal appends records to the journal file. After an error, it deletes the file, because an incomplete
// journal would make calls free. It then does nothing until the next rewrite.
type journal struct {
	*Config
	path string
	boot string

	trusted   bool     // no call is missing that was made with a share that the node still holds
	file      vfs.File // nil before the first write, and after an error
	size      int64
	stopped   bool // until the next rewrite
	grown     int  // bytes since the last rewrite
	rewritten time.Time
	buf       []byte // empty; for the next record
}

// bootID identifies the current boot of the machine. It is empty on systems other than Linux.
func bootID() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without it, a reboot looks like a restart
	return strings.TrimSpace(string(b))
}

func appendRecord(dst []byte, kind byte, number uint64, body func([]byte) []byte) []byte {
	start := len(dst)
	dst = body(binary.LittleEndian.AppendUint64(append(dst, 0, 0, 0, 0, 0, 0, 0, 0, kind), number))
	rest := dst[start+frameBytes:]
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(rest)))
	binary.LittleEndian.PutUint32(dst[start+4:], crc32.ChecksumIEEE(rest))
	return dst
}

func appendEntry(dst []byte, kind byte, e *entry) []byte {
	c := control.Spending{Calls: []control.Call{e.call}, Updates: e.charges}
	if e.pending != "" {
		c.Charges = []control.Charge{{Pending: e.pending}}
	}
	return appendRecord(dst, kind, e.id, c.Append)
}

func appendBatch(dst []byte, number uint64, count int) []byte {
	return appendRecord(dst, recordBatch, number, func(b []byte) []byte { return binary.LittleEndian.AppendUint32(b, uint32(count)) })
}

func (j *journal) write(record []byte) {
	j.buf, j.grown = record[:0], j.grown+len(record)
	if j.file == nil && !j.stopped {
		j.rewrite(record)
	} else if j.file != nil {
		_, err := j.file.WriteAt(record, j.size)
		j.size += int64(len(record))
		j.check(err)
	}
}

func (j *journal) needsRewrite() bool {
	return j.grown >= compactBytes || (j.grown > 0 || j.stopped) && time.Since(j.rewritten) >= compactAfter
}

// rewrite replaces the file with a header and the given records.
func (j *journal) rewrite(records []byte) {
	header := appendRecord(nil, recordHeader, j.Node, func(b []byte) []byte {
		if j.trusted {
			return append(append(b, 1), j.boot...)
		}
		return append(b, 0)
	})
	j.closeFile()
	j.grown, j.rewritten = 0, time.Now()
	j.check(j.replace(append(header, records...)))
}

// replace atomically replaces the file's content, and opens it for appending.
func (j *journal) replace(content []byte) error {
	f, err := j.FS.Create(j.path+".new", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	j.size = int64(len(content))
	_, err = f.Write(content)
	if err = errors.Join(err, f.Close()); err != nil { // Windows cannot rename an open file
		return err
	}
	if err = j.FS.Rename(j.path+".new", j.path); err != nil {
		return err
	}
	if f, err = j.FS.OpenReadWrite(j.path, vfs.WriteCategoryUnspecified); err == nil {
		j.file = f
	}
	return err
}

func (j *journal) check(err error) {
	if err != nil {
		if !j.stopped {
			j.Logger.Warn("cannot write the call journal; if this node is killed, its budget shares count as spent", "layer", "L2", "error", err)
		}
		j.closeFile()
		_ = j.FS.Remove(j.path) // if it stays, recovery finds that it lacks the last batch
	}
	j.stopped = err != nil
}

func (j *journal) closeFile() {
	if j.file != nil {
		_ = j.file.Close() // every write has been checked
		j.file = nil
	}
}

// journalState is the content of a journal: the calls that may not be recorded yet.
type journalState struct {
	inFlight map[uint64]*entry // by call ID
	finished []*entry          // oldest first
	number   uint64            // of the last batch
	resent   int               // leading entries of finished that were in the previous process's last batch
}

// put replaces the record of a call.
func (s *journalState) put(kind byte, e *entry) {
	s.inFlight[e.id] = e
	if kind == recordEnd {
		delete(s.inFlight, e.id)
		s.finished = append(s.finished, e)
	}
}

// parseJournal replays a journal up to its first damaged record. It ignores the journal of another node.
func parseJournal(b []byte, node uint64, boot string) (s journalState, trusted bool) {
	s.inFlight = map[uint64]*entry{}
	for first := true; len(b) >= frameBytes; first = false {
		size := uint64(binary.LittleEndian.Uint32(b))
		if size > uint64(len(b)-frameBytes) { // the process was killed during this write, so nothing depends on it
			break
		}
		record := b[frameBytes : frameBytes+size]
		if size <= prefixBytes || crc32.ChecksumIEEE(record) != binary.LittleEndian.Uint32(b[4:]) {
			return s, false
		}
		kind, number, body := record[0], binary.LittleEndian.Uint64(record[1:]), record[prefixBytes:]
		if first && kind == recordHeader && number == node {
			trusted = body[0] == 1 && string(body[1:]) == boot
		} else if first || !s.apply(kind, number, body) {
			return s, false
		}
		b = b[frameBytes+size:]
	}
	return s, trusted
}

// apply replays one record, and returns false if it is invalid.
func (s *journalState) apply(kind byte, number uint64, body []byte) bool {
	if kind == recordBatch {
		if len(body) != 4 || uint64(binary.LittleEndian.Uint32(body)) > uint64(len(s.finished)-s.resent) {
			return false
		}
		s.finished = s.finished[s.resent:] // a batch is sent only after the previous one is recorded
		s.number, s.resent = number, int(binary.LittleEndian.Uint32(body))
		return true
	}
	command, _ := ledger.DecodeCommand(body) // nil after an error
	c, ok := command.(*control.Spending)
	if !ok || len(c.Calls) != 1 || kind != recordStart && kind != recordEnd {
		return false
	}
	e := &entry{id: number, call: c.Calls[0], charges: c.Updates}
	if len(c.Charges) > 0 {
		e.pending = c.Charges[0].Pending
	}
	s.put(kind, e)
	return true
}
