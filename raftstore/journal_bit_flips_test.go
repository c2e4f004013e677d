package raftstore

import (
	"bytes"
	"encoding/binary"
	"testing"
)

func TestCorrectFrame(t *testing.T) {
	record := []byte("an audit record")
	frame := binary.LittleEndian.AppendUint32(nil, uint32(len(record)))
	frame = append(binary.LittleEndian.AppendUint32(frame, crcOf(record)), record...)
	want := bytes.Repeat(frame, 2)
	for bit := range 8 * len(frame) {
		b := bytes.Clone(want)
		b[bit/8] ^= 1 << (bit % 8)
		if size := correctFrame(b); size != len(frame) || !bytes.Equal(b, want) {
			t.Errorf("bit %d: got %d and %x, want %d and %x", bit, size, b, len(frame), want)
		}
		b[bit/8] ^= 1<<(bit%8) | 1<<((bit+1)%8)
		if size := correctFrame(b); size != 0 {
			t.Errorf("bit %d and its neighbor: got a frame of %d bytes, want none", bit, size)
		}
	}
}
