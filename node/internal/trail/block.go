package trail

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
)

// Term is a value of a field that records are looked up by: a hash of both,
// and whether the field is the task. Two values with one hash cost a look at
// a record that does not match.
type Term uint64

const termOfTask = 1 << 63

// TermOf hashes a field's value.
func TermOf(f ledger.Field, value []byte) Term {
	if f == ledger.FieldTask && len(value) == len(ledger.TaskID{}) {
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

// block is what memory has of a block: 5 KB, most of it the filter.
type block struct {
	at             int64 // of its body in the file
	length         uint32
	sum            uint32
	first          uint64
	offset, end    int64 // in the journal
	oldest, newest int64
	filter         []uint64
}

const (
	// filterWords gives 10 bits to each term of a block in which every record
	// has a task of its own. The four bits of a term are in one word, so that
	// one cache line is touched: 2 % of false answers instead of 1 %.
	filterWords    = BlockRecords * 10 / 64
	blockPrefix    = 16
	blockHeadBytes = 5*8 + 4
	maxBlockBytes  = 64 << 20
	// blockVersion is set in the length of a head. An index of another version is rebuilt from
	// the journal. Version 3 also lists a qualified action under its plain name.
	blockVersion = 3 << 30
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (k *block) readHead(b []byte) {
	u := func(i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
	k.first, k.offset, k.end, k.oldest, k.newest = u(0), int64(u(1)), int64(u(2)), int64(u(3)), int64(u(4))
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

// probe is a term's word of the filter, and its bits there.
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

// building is a block that does not have all its records yet. Nearly every
// record has a task of its own, and shares all else with one a little before:
// so it has a kind, and a kind has terms.
type building struct {
	block
	n       int
	offsets []byte            // of the records in the journal, from the first one on, u32: they have 16 KiB at most
	tasks   []byte            // the low 16 bits of each one's term; 0: none
	kinds   map[string]uint32 // by Names
	names   []byte            // of the kinds, for the file
	runs    []byte            // of records of one kind: the kind, how many; uvarint
	kind    uint32            // of the last run, which is not in runs yet
	run     int
	terms   ledger.Lookup
}

// begin makes it a block without records.
func (u *building) begin(first uint64, offset int64) {
	u.block = block{first: first, offset: offset, end: offset, oldest: 1<<63 - 1, newest: -1 << 63, filter: make([]uint64, filterWords)}
	u.n, u.run = 0, 0
	u.offsets, u.tasks, u.names, u.runs = u.offsets[:0], u.tasks[:0], u.names[:0], u.runs[:0]
	if u.kinds == nil {
		u.kinds = map[string]uint32{}
	}
	clear(u.kinds)
}

// add takes the next record.
func (u *building) add(next int64, record []byte) error {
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

func (u *building) endRun() {
	if u.run > 0 {
		u.runs = binary.AppendUvarint(binary.AppendUvarint(u.runs, uint64(u.kind)), uint64(u.run))
	}
}

// addKind notes the terms of a kind: how many, and each.
func (u *building) addKind(names []byte) {
	at := len(u.names)
	u.names = append(u.names, 0)
	add := func(f ledger.Field, v []byte) {
		t := TermOf(f, v)
		u.block.add(t)
		u.names[at]++ // at most 11 and 16 regulations
		u.names = binary.LittleEndian.AppendUint64(u.names, uint64(t))
	}
	ledger.EachName(names, func(f ledger.Field, v []byte) {
		add(f, v)
		if f != ledger.FieldCapability {
			return
		}
		action, target, _ := strings.Cut(string(v), ":")
		for _, plainer := range ledger.CoveringActions(action) {
			add(ledger.FieldAction, []byte(plainer))
			add(ledger.FieldCapability, []byte(plainer+":"+target))
		}
	})
}

// file is the block as it stands in the file, and where its body begins there.
func (u *building) file() (b []byte, body int) {
	u.endRun()
	u.run = 0
	head := u.appendHead(make([]byte, blockPrefix, blockPrefix+blockHeadBytes+8*filterWords+4+len(u.offsets)+len(u.tasks)+len(u.names)+len(u.runs)))
	b = append(append(head, u.offsets...), u.tasks...)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(u.kinds)))
	b = append(append(b, u.names...), u.runs...)
	body = len(head)
	u.length, u.sum = uint32(len(b)-body), crc32.Checksum(b[body:], castagnoli)
	binary.LittleEndian.PutUint32(b, uint32(body-blockPrefix)|blockVersion)
	binary.LittleEndian.PutUint32(b[4:], u.length)
	binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b[blockPrefix:body], castagnoli))
	binary.LittleEndian.PutUint32(b[12:], u.sum)
	return b, body
}

// find calls fn with the records that have all terms, given the block's body,
// whose checksum was right.
func (k *block) find(b []byte, from uint64, terms []Term, fn func(seq uint64, offset int64) bool) (stopped bool) {
	offsets, tasks := b[:4*BlockRecords], b[4*BlockRecords:6*BlockRecords]
	b = b[6*BlockRecords:]
	has := make([]bool, binary.LittleEndian.Uint32(b)) // by kind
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
			if seq := k.first + uint64(i); seq >= from && isAbout(tasks[2*i:], terms) && !fn(seq, k.offset+int64(binary.LittleEndian.Uint32(offsets[4*i:]))) {
				return true
			}
		}
		i = end
	}
	return false
}

// hasNames says whether all terms but those of a task are in a kind's list.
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

// isAbout says whether a record's task may be the one that is asked for.
func isAbout(task []byte, terms []Term) bool {
	for _, t := range terms {
		if t&termOfTask != 0 && binary.LittleEndian.Uint16(task) != uint16(t) {
			return false
		}
	}
	return true
}
