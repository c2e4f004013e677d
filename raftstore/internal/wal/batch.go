package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// A record's body is a sequence of these little-endian operations:
//
//	1 key length u8, value length u32, key, value    Set
//	2 key length u8, key                             Delete
//	3 shard u32, index u64, length u32, entry        Put
//	4 shard u32, index u64                           Cut
//	5 shard u32, index u64                           Trim
//	6 shard u32, index u64, length u32, entry        move a live entry out of an old file
const (
	opSet = iota + 1
	opDelete
	opPut
	opCut
	opTrim
	opMove
)

const (
	maxKeyBytes = 255
	entryBytes  = 1 + 4 + 8 + 4 // encoding overhead of an entry
)

// Batch is a set of changes that are applied atomically. The zero value is empty.
type Batch struct {
	buf []byte // the record, including space for its header
}

// Empty reports whether the batch has no changes.
func (b *Batch) Empty() bool { return len(b.buf) == 0 }

// sum returns the checksum of the body.
func (b *Batch) sum() uint32 { return crc32.Checksum(b.buf[headBytes:], castagnoli) }

func (b *Batch) op(kind uint8) {
	if len(b.buf) == 0 {
		b.buf = append(b.buf, make([]byte, headBytes)...)
	}
	b.buf = append(b.buf, kind)
}

// Set stores a small value. The log keeps all such values in memory.
func (b *Batch) Set(key, value []byte) {
	if len(key) > maxKeyBytes {
		panic(fmt.Sprintf("wal: key of %d bytes is too long", len(key)))
	}
	b.op(opSet)
	b.buf = append(b.buf, uint8(len(key)))
	b.buf = binary.LittleEndian.AppendUint32(b.buf, uint32(len(value)))
	b.buf = append(append(b.buf, key...), value...)
}

// Delete removes a small value.
func (b *Batch) Delete(key []byte) {
	b.op(opDelete)
	b.buf = append(append(b.buf, uint8(len(key))), key...)
}

// Put appends an entry, consisting of head followed by data, to a shard. index must follow the
// shard's last index; the first entry may have any index.
func (b *Batch) Put(shard uint32, index uint64, head, data []byte) {
	b.entry(opPut, shard, index, head, data)
}

// Grow preallocates space for the given number of entries and total bytes.
func (b *Batch) Grow(entries, bytes int) {
	b.buf = slices.Grow(b.buf, headBytes+entries*entryBytes+bytes+endBytes)
}

func (b *Batch) entry(kind uint8, shard uint32, index uint64, head, data []byte) {
	b.bound(kind, shard, index)
	b.buf = binary.LittleEndian.AppendUint32(b.buf, uint32(len(head)+len(data)))
	b.buf = append(append(b.buf, head...), data...)
}

// Cut drops a shard's entries from index onward, so that they can be replaced.
func (b *Batch) Cut(shard uint32, index uint64) { b.bound(opCut, shard, index) }

// Trim drops a shard's entries up to and including index.
func (b *Batch) Trim(shard uint32, index uint64) { b.bound(opTrim, shard, index) }

func (b *Batch) bound(kind uint8, shard uint32, index uint64) {
	b.op(kind)
	b.buf = binary.LittleEndian.AppendUint32(b.buf, shard)
	b.buf = binary.LittleEndian.AppendUint64(b.buf, index)
}

// change is one decoded operation of a record. Unused fields are zero.
type change struct {
	op         uint8
	shard      uint32
	index      uint64
	key, value []byte // for opPut and opMove, value is the entry
	at         int    // offset of value in the body
}

var errBody = errors.New("cannot decode the record body")

// eachChange calls fn for each change in body. The key and value alias body.
func eachChange(body []byte, fn func(c *change) error) error {
	var c change
	for at := 0; at < len(body); {
		c = change{op: body[at]}
		at++
		take := func(n int) (b []byte) {
			if n < 0 || len(body)-at < n {
				return nil
			}
			b = body[at : at+n : at+n]
			at += n
			return b
		}
		switch c.op {
		case opSet, opDelete:
			size, n := take(1), 0
			if size == nil {
				return errBody
			}
			if c.op == opSet {
				b := take(4)
				if b == nil {
					return errBody
				}
				n = int(binary.LittleEndian.Uint32(b))
			}
			c.key = take(int(size[0]))
			if c.value = take(n); c.key == nil || c.value == nil {
				return errBody
			}
		case opPut, opMove, opCut, opTrim:
			b := take(12)
			if b == nil {
				return errBody
			}
			c.shard, c.index = binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint64(b[4:])
			if c.op == opPut || c.op == opMove {
				size := take(4)
				if size == nil {
					return errBody
				}
				c.at = at
				if c.value = take(int(binary.LittleEndian.Uint32(size))); c.value == nil {
					return errBody
				}
			}
		default:
			return fmt.Errorf("unknown change kind %d", c.op)
		}
		if err := fn(&c); err != nil {
			return err
		}
	}
	return nil
}
