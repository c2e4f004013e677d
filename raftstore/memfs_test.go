package raftstore

import (
	"cmp"
	"context"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// clonableFS is a MemFS that may be cloned while a store uses it. In Pebble 2.1, MemFS.Link takes a read lock twice, so
// it deadlocks with a concurrent CrashClone.
type clonableFS struct{ *vfs.MemFS }

func (c clonableFS) Unwrap() vfs.FS { return c.MemFS }

// Link gives the new name the original file, so that a crash still loses its unsynced data.
func (c clonableFS) Link(from, to string) error {
	if err := c.Rename(from, to); err != nil {
		return err
	}
	return vfs.Copy(c.MemFS, to, from)
}

func withClonableFS(cfg Config) Config {
	if memory, ok := cfg.FS.(*vfs.MemFS); ok {
		cfg.FS = clonableFS{memory}
	}
	return cfg
}

func TestLinkDuringCrashClone(t *testing.T) {
	memory := vfs.NewCrashableMem()
	fs := withClonableFS(Config{FS: memory}).FS
	file, err := fs.Create("/a", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var cloning sync.WaitGroup
	defer cloning.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	cloning.Go(func() {
		for ctx.Err() == nil {
			memory.CrashClone(vfs.CrashCloneCfg{})
		}
	})
	for range 5000 {
		if err := cmp.Or(fs.Link("/a", "/b"), fs.Remove("/b")); err != nil {
			t.Fatal(err)
		}
	}
}
