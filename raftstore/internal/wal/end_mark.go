package wal

import (
	"encoding/binary"
	"hash/crc32"
	"hash/fnv"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Every write ends with an end marker, which the next record overwrites. The marker distinguishes
// corruption of the last record from a torn write. If the OS has not rebooted, everything before a
// marker was written completely. After a reboot the marker proves nothing, because a power loss can
// persist it without the preceding data.
//
// A marker has the layout of a record header, with length 0 and body checksum endSum. No real
// record matches, since an empty body has checksum 0. The durable-position field holds the OS boot
// ID.
//
// Writing the marker after the fsync would prove durability as well, but costs 7 µs per sync.
const (
	endBytes = alignment + headBytes // maximum size of a marker, including padding
	endSum   = ^uint32(0)
)

// appendEnd appends an end marker to b, which will be written at pos.
func (l *Log) appendEnd(b []byte, pos int64) []byte {
	size := int(aligned(len(b)))
	b = append(b, make([]byte, size-len(b)+headBytes)...)
	h := b[size:]
	binary.LittleEndian.PutUint32(h[8:], endSum)
	binary.LittleEndian.PutUint64(h[16:], uint64(pos)+uint64(size))
	binary.LittleEndian.PutUint64(h[24:], l.cfg.Boot)
	binary.LittleEndian.PutUint32(h, crc32.Checksum(h[4:], castagnoli))
	return b
}

// isEndMarker reports whether h is an end marker.
func (h *head) isEndMarker() bool { return h.length == 0 && h.body == endSum }

// bootID returns a hash of the OS boot ID, or 0 if it is unavailable.
func bootID(fs vfs.FS) uint64 {
	if fs != vfs.Default {
		return 0
	}
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return 0 // not Linux
	}
	h := fnv.New64a()
	_, _ = h.Write(id) // never fails
	return h.Sum64()
}
