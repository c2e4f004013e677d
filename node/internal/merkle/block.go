package merkle

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// Term is an index key: a hash of a field and its value, with one bit set if the field is the task
// ID. A hash collision only costs reading a record that does not match.
type Term uint64

const termOfTask = 1 << 63

// TermOf hashes a field's value.
func TermOf(f task.Field, value []byte) Term {
	if f == task.FieldTask && len(value) == len(ledger.TaskID{}) {
		return taskTerm((*ledger.TaskID)(value))
	}
	h := uint64(14695981039346656037) // FNV-1a
	h = (h ^ uint64(f)) * 1099511628211
	for _, c := range value {
		h = (h ^ uint64(c)) * 1099511628211
	}
	return Term(mix(h, 0) &^ termOfTask)
}

func taskTerm(id *ledger.TaskID) Term {
	return Term(mix(binary.LittleEndian.Uint64(id[:]), binary.LittleEndian.Uint64(id[8:])) | termOfTask)
}

func mix(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a^0x9e3779b97f4a7c15, b^0xbf58476d1ce4e5b9)
	return hi ^ lo
}

// block is the in-memory part of an index block: about 5 KB, mostly the Bloom filter.
type block struct {
	at             int64 // file offset of the body
	length         uint32
	sum            uint32
	first          uint64
	offset, end    int64 // range in the journal
	oldest, newest int64
	filter         []uint64
	tasksSum       *atomic.Uint32 // checksum of the body's task hashes; 0 until the body is written or verified
}

const (
	// filterWords sizes the Bloom filter at 10 bits per term, assuming that every record in a block has a
	// different task. A term's four bits share one word, so a lookup touches only one cache line. This layout
	// raises the false positive rate from 1% to 2%.
	filterWords    = BlockRecords * 10 / 64
	blockPrefix    = 16
	blockHeadBytes = 5*8 + 4
	tasksStart     = 4 * BlockRecords // of the task hashes in a body
	tasksEnd       = 6 * BlockRecords
	maxBlockBytes  = 64 << 20
	// blockVersion is stored in the top bits of a block's head length. An index of another version is rebuilt
	// from the journal. In version 3, an action with a qualifier is also indexed under its name alone.
	blockVersion = 3 << 30
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (k *block) readHead(b []byte) {
	u := func(i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
	k.first, k.offset, k.end, k.oldest, k.newest = u(0), int64(u(1)), int64(u(2)), int64(u(3)), int64(u(4))
	k.tasksSum = new(atomic.Uint32)
	b = b[blockHeadBytes:]
	k.filter = make([]uint64, len(b)/8)
	for i := range k.filter {
		k.filter[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
}

func (k *block) appendHead(dst []byte) []byte {
	for _, v := range [...]uint64{k.first, uint64(k.offset), uint64(k.end), uint64(k.oldest), uint64(k.newest)} {
		dst = binary.LittleEndian.AppendUint64(dst, v)
	}
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(k.filter)))
	for _, w := range k.filter {
		dst = binary.LittleEndian.AppendUint64(dst, w)
	}
	return dst
}

// probe returns the filter word and bit mask for a term.
func (k *block) probe(t Term) (word *uint64, mask uint64) {
	i := uint64(uint32(t>>31)) * uint64(len(k.filter)) >> 32
	return &k.filter[i], 1<<(t&63) | 1<<(t>>6&63) | 1<<(t>>12&63) | 1<<(t>>18&63)
}

func (k *block) add(t Term) {
	w, m := k.probe(t)
	*w |= m
}

func (k *block) mayHave(t Term) bool {
	w, m := k.probe(t)
	return *w&m == m
}

// blockBuilder is a block that is still being filled. Records mostly differ in their task and share all
// other fields with a recent record. Each distinct combination of those other fields is a "kind",
// and its terms are stored once.
type blockBuilder struct {
	block
	n       int
	offsets []byte            // u32 journal offsets relative to the first record; records are at most 16 KiB
	tasks   []byte            // low 16 bits of each record's task term, or 0
	kinds   map[string]uint32 // keyed by task.Lookup.Names
	names   []byte            // encoded terms of each kind
	runs    []byte            // run-length encoded kinds: uvarint pairs of kind and count
	kind    uint32            // kind of the current run, which is not yet in runs
	run     int
	terms   task.Lookup
}

// begin resets u to an empty block.
func (u *blockBuilder) begin(first uint64, offset int64) {
	u.block = block{first: first, offset: offset, end: offset, oldest: 1<<63 - 1, newest: -1 << 63, filter: make([]uint64, filterWords)}
	u.n, u.run = 0, 0
	u.offsets, u.tasks, u.names, u.runs = u.offsets[:0], u.tasks[:0], u.names[:0], u.runs[:0]
	if u.kinds == nil {
		u.kinds = map[string]uint32{}
	}
	clear(u.kinds)
}

// add appends the next record.
func (u *blockBuilder) add(next int64, record []byte) error {
	t := &u.terms
	if err := t.Read(record); err != nil {
		return err
	}
	u.oldest, u.newest = min(u.oldest, t.Millis), max(u.newest, t.Millis)
	u.offsets = binary.LittleEndian.AppendUint32(u.offsets, uint32(u.end-u.offset))
	u.end = next
	task := Term(0)
	if t.Task != (ledger.TaskID{}) {
		task = taskTerm(&t.Task)
		u.block.add(task)
	}
	u.tasks = binary.LittleEndian.AppendUint16(u.tasks, uint16(task))
	if u.n++; u.run > 0 && t.Same {
		u.run++
		return nil
	}
	u.endRun()
	kind, known := u.kinds[string(t.Names)]
	if !known {
		kind = uint32(len(u.kinds))
		u.kinds[string(t.Names)] = kind
		u.addKind(t.Names)
	}
	u.kind, u.run = kind, 1
	return nil
}

func (u *blockBuilder) endRun() {
	if u.run > 0 {
		u.runs = binary.AppendUvarint(binary.AppendUvarint(u.runs, uint64(u.kind)), uint64(u.run))
	}
}

// addKind encodes the terms of a new kind: a count, then each term.
func (u *blockBuilder) addKind(names []byte) {
	at := len(u.names)
	u.names = append(u.names, 0)
	add := func(f task.Field, v []byte) {
		t := TermOf(f, v)
		u.block.add(t)
		u.names[at]++ // fits in a byte: at most 12 terms plus 16 regulations
		u.names = binary.LittleEndian.AppendUint64(u.names, uint64(t))
	}
	task.EachName(names, func(f task.Field, v []byte) {
		add(f, v)
		if f != task.FieldCapability {
			return
		}
		action, target, _ := strings.Cut(string(v), ":")
		for _, plainer := range task.CoveringActions(action) {
			add(task.FieldAction, []byte(plainer))
			add(task.FieldCapability, []byte(plainer+":"+target))
		}
	})
}

// file returns the encoded block and the offset of the body within it.
func (u *blockBuilder) file() (b []byte, body int) {
	u.endRun()
	u.run = 0
	head := u.appendHead(make([]byte, blockPrefix, blockPrefix+blockHeadBytes+8*filterWords+4+len(u.offsets)+len(u.tasks)+len(u.names)+len(u.runs)))
	b = append(append(head, u.offsets...), u.tasks...)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(u.kinds)))
	b = append(append(b, u.names...), u.runs...)
	body = len(head)
	u.tasksSum = new(atomic.Uint32)
	u.tasksSum.Store(crc32.Checksum(u.tasks, castagnoli))
	u.length, u.sum = uint32(len(b)-body), crc32.Checksum(b[body:], castagnoli)
	binary.LittleEndian.PutUint32(b, uint32(body-blockPrefix)|blockVersion)
	binary.LittleEndian.PutUint32(b[4:], u.length)
	binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b[blockPrefix:body], castagnoli))
	binary.LittleEndian.PutUint32(b[12:], u.sum)
	return b, body
}

// find calls fn for each record that may match all terms. b is the block's body, with its checksum
// already verified.
func (k *block) find(b []byte, from uint64, terms []Term, fn func(seq uint64, offset int64) bool) (stopped bool) {
	offsets, tasks := b[:tasksStart], b[tasksStart:tasksEnd]
	b = b[tasksEnd:]
	has := make([]bool, binary.LittleEndian.Uint32(b)) // indexed by kind
	b = b[4:]
	for i := range has {
		names := b[1 : 1+8*int(b[0])]
		b = b[1+len(names):]
		has[i] = hasNames(names, terms)
	}
	if !slices.Contains(has, true) {
		return false
	}
	for i := 0; i < BlockRecords; {
		kind, w := binary.Uvarint(b)
		run, v := binary.Uvarint(b[w:])
		b = b[w+v:]
		end := i + int(run)
		for ; has[kind] && i < end; i++ {
			if seq := k.first + uint64(i); seq >= from && matchesTask(tasks[2*i:], terms) && !fn(seq, k.offset+int64(binary.LittleEndian.Uint32(offsets[4*i:]))) {
				return true
			}
		}
		i = end
	}
	return false
}

// hasNames reports whether a kind's encoded terms include every term other than task terms.
func hasNames(names []byte, terms []Term) bool {
	for _, t := range terms {
		found := t&termOfTask != 0
		for i := 0; i < len(names) && !found; i += 8 {
			found = Term(binary.LittleEndian.Uint64(names[i:])) == t
		}
		if !found {
			return false
		}
	}
	return true
}

// matchesTask reports whether a record's 16-bit task hash matches the task terms.
func matchesTask(task []byte, terms []Term) bool {
	for _, t := range terms {
		if t&termOfTask != 0 && binary.LittleEndian.Uint16(task) != uint16(t) {
			return false
		}
	}
	return true
}
