package streams

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// cursor is a reader's position in a task's stream. Its text form is the ID of an event.
type cursor struct {
	task    uint32 // a checksum of the task's ID
	seq     uint64 // the last step that was sent
	rewinds uint64 // how often a retry had deleted finished steps of the task
	ended   uint64 // if the end was sent, the time at which the task finished
	// doubt is true if the reader may have text that marks does not list. Each step's text then starts with a reset.
	doubt bool
	marks []mark // oldest first
}

// mark describes the text that a reader has of one unfinished step.
type mark struct {
	key uint64 // see keyOf
	run run
	len int
	sum uint32
}

// maxMarks keeps an event ID below 5 KiB, which fits into a header line of common proxies. Only steps that were
// abandoned by earlier attempts can exceed it.
const maxMarks = 2 * api.MaxOpenStreams

// keyOf returns the short form of a step's name.
func keyOf(step string) uint64 {
	sum := sha256.Sum256([]byte(step))
	return binary.BigEndian.Uint64(sum[:])
}

// extend returns the checksum of a text with the given checksum, followed by more.
func extend(sum uint32, more []byte) uint32 { return crc32.Update(sum, crc32.IEEETable, more) }

func (c *cursor) find(key uint64) (m mark, ok bool) {
	if i := slices.IndexFunc(c.marks, func(m mark) bool { return m.key == key }); i >= 0 {
		return c.marks[i], true
	}
	return mark{key: key}, false
}

func (c *cursor) set(m mark) {
	c.drop(m.key)
	if len(c.marks) == maxMarks {
		c.marks, c.doubt = slices.Delete(c.marks, 0, 1), true
	}
	c.marks = append(c.marks, m)
}

func (c *cursor) drop(key uint64) {
	c.marks = slices.DeleteFunc(c.marks, func(m mark) bool { return m.key == key })
}

// The first byte of an encoded cursor.
const (
	cursorPlain = 1
	cursorDoubt = 2
)

func (c *cursor) String() string {
	b := append(make([]byte, 0, 64), cursorPlain)
	if c.doubt {
		b[0] = cursorDoubt
	}
	b = binary.BigEndian.AppendUint32(b, c.task)
	for _, v := range []uint64{c.seq, c.rewinds, c.ended} {
		b = binary.AppendUvarint(b, v)
	}
	for _, m := range c.marks {
		b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, m.key), m.sum)
		for _, v := range []uint64{m.run.Epoch, uint64(m.run.Run), uint64(m.len)} {
			b = binary.AppendUvarint(b, v)
		}
	}
	return sealCursor(b)
}

// sealCursor adds a checksum, which exposes a truncated ID.
func sealCursor(b []byte) string {
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, extend(0, b)))
}

// parseCursor decodes an event ID of a task. The empty ID is the start of the stream.
func parseCursor(id ledger.TaskID, s string) (c cursor, ok bool) {
	if c.task = extend(0, id[:]); s == "" {
		return c, true
	}
	b, err := base64.RawURLEncoding.DecodeString(s)
	if err != nil || len(b) < 9 || b[0] != cursorPlain && b[0] != cursorDoubt || binary.BigEndian.Uint32(b[1:]) != c.task ||
		binary.BigEndian.Uint32(b[len(b)-4:]) != extend(0, b[:len(b)-4]) {
		return c, false
	}
	c.doubt, b, ok = b[0] == cursorDoubt, b[5:len(b)-4], true
	number := func(most uint64) uint64 {
		v, n := binary.Uvarint(b)
		b, ok = b[max(n, 0):], ok && n > 0 && v <= most
		return v
	}
	c.seq, c.rewinds, c.ended = number(math.MaxUint64), number(math.MaxUint64), number(math.MaxUint64)
	for ok && len(b) >= 12 && len(c.marks) < maxMarks {
		m := mark{key: binary.BigEndian.Uint64(b), sum: binary.BigEndian.Uint32(b[8:])}
		b = b[12:]
		m.run.Epoch, m.run.Run, m.len = number(math.MaxUint64), int(number(maxRun)), int(number(api.MaxStepValueBytes))
		c.marks = append(c.marks, m)
	}
	return c, ok && len(b) == 0
}
