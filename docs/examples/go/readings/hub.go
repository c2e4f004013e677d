package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// hubManifest describes a worker in the pool of "quorate site add --pool hq". Only a dedicated worker gets uploads.
var hubManifest = api.Manifest{AgentID: "readings", FleetID: "hq", Dedicated: true,
	Capabilities: []api.Capability{{Action: "store", Target: "readings"}}}

// storeBatch returns a handler that writes each batch to a file, and prints the file's name. A handler runs again if
// its worker crashes. The name therefore consists of the site and the key, and a second run replaces the same file.
func storeBatch(fs vfs.FS, dir string, out io.Writer) client.Handler {
	return func(_ context.Context, task *client.Task) (any, error) {
		name := url.PathEscape(task.FleetID+"."+task.IdempotencyKey) + ".json"
		if err := replaceFile(fs, dir, name, task.Input); err != nil {
			return nil, client.Release(err, time.Minute) // uses no attempt, so the batch outlasts a full disk
		}
		fmt.Fprintln(out, "stored", name)
		return nil, nil
	}
}

func replaceFile(fs vfs.FS, dir, name string, data []byte) error {
	path := fs.PathJoin(dir, name)
	file, err := fs.Create(path+".tmp", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err := errors.Join(writeAndSync(file, data), file.Close()); err != nil {
		return err
	}
	if err := fs.Rename(path+".tmp", path); err != nil {
		return err
	}
	return syncDir(fs, dir)
}
