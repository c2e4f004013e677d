package wal

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestEntryThatDecaysAfterOpenIsNotServed(t *testing.T) {
	l, err := Open(Config{FS: vfs.NewMem(), Dir: "/log"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	unpaced := func(int) error { return nil }
	var b Batch
	b.Put(0, 1, nil, []byte("entry"))
	if err := errors.Join(l.Apply(&b), l.Verify(unpaced)); err != nil {
		t.Fatal(err)
	}
	p, _, _ := l.placeOf(0, 1)
	if _, err := p.seg.file.WriteAt([]byte("E"), int64(p.at)); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{l.Verify(unpaced), l.Scan(0, 1, 2, func(uint64, []byte) bool { return true })} {
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("got %v", err)
		}
	}
}
