package sites

// This file has the cases in which a cluster loses its history, or has a double.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/chaos/internal/crossing"
	"github.com/quorate/quorate/chaos/proc"
)

// wipedSite loses the site's disk after half of its effects, none of which it has reported.
func wipedSite(t *trial) {
	s := t.site
	ran, waiting := t.copied(s, down(0, 5)), t.copied(s, down(5, 5))
	heal := t.silence(s)
	t.runCopies(ran)
	t.do("replace the site", s.replaceDisk)
	heal()
	t.work(waiting)
	t.note = "5 of 10 effects had run"
}

// restoredSite takes the site back to a backup that lacks some copies, and has others as unfinished.
func restoredSite(t *trial) {
	s := t.site
	inBackup, uploads := t.copied(s, down(0, 5)), t.copied(s, up(5, 5))
	var path string
	t.await("the site has a backup", backUp(s.device, s.atSite.Client, &path))
	t.work(uploads)
	t.finish(uploads)
	t.do("kill the link", s.restartLink) // the backup has an older generation now
	later, waiting := t.copied(s, down(0, 5)), t.copied(s, down(5, 5))
	heal := t.silence(s)
	t.runCopies(inBackup, later)
	t.do("restore the site", func(ctx context.Context) error {
		return s.fail(ctx, "restore site", func() error { return restore(ctx, s.device, path) })
	})
	uploads.Forget(crossing.Up)
	heal()
	t.work(waiting)
}

// restoredHub takes the hub back to a backup in which finished tasks are held or waiting.
func restoredHub(t *trial) {
	var heals []func()
	for _, s := range t.sites {
		t.submit(s, down(5, 5), up(0, 5))
	}
	for i, s := range t.sites {
		t.await("the tasks have crossed", t.loads[i].Copied)
		heals = append(heals, t.silence(s))
		t.submit(s, down(5, 5))
	}
	var path string
	t.await("the hub has a backup", backUp(t.hub.cluster, t.hub.admin, &path))
	for _, heal := range heals {
		heal()
	}
	t.work(t.loads...)
	t.finish(t.loads...)
	t.do("restore the hub", func(ctx context.Context) error {
		return t.hub.fail(ctx, "restore hub", func() error { return restore(ctx, t.hub.cluster, path) })
	})
	for _, l := range t.loads {
		l.Forget(crossing.Down)
	}
	t.note = "all sites"
}

// clonedSite starts two further devices with the site's link file: an empty one, and a copy of its data directory.
func clonedSite(t *trial) {
	s := t.site
	var empty, image *proc.Cluster
	t.do("prepare the clones", func(context.Context) (err error) {
		if empty, err = s.newDevice(s.name + "-empty"); err == nil {
			t.cleanups = append(t.cleanups, empty.Close)
			image, err = s.newDevice(s.name + "-image")
		}
		return err
	})
	t.do("copy the data directory", func(ctx context.Context) error {
		t.cleanups = append(t.cleanups, image.Close)
		return s.fail(ctx, "clone", func() error {
			data := s.device.Nodes()[0].Data
			_ = os.Remove(filepath.Join(data, "admin.sock")) // a socket cannot be copied
			return os.CopyFS(image.Nodes()[0].Data, os.DirFS(data))
		})
	})
	t.do("kill the link", s.restartLink)
	held := t.copied(s, down(5, 5))
	waiting := t.submit(s)
	for _, clone := range []*proc.Cluster{empty, image} {
		t.do("start a clone", func(ctx context.Context) error { return start(ctx, clone) })
		t.add(waiting, down(3, 3))
		t.do("run a clone's link", func(ctx context.Context) error { return s.expectRefusal(ctx, clone) })
	}
	t.work(held, waiting)
	t.note = "both clones got site_in_use"
}

// expectRefusal returns an error unless the hub refuses a clone before it has taken a task.
func (s *site) expectRefusal(ctx context.Context, clone *proc.Cluster) error {
	p, err := s.spawnLink(clone)
	if err != nil {
		return err
	}
	code, err := p.Wait(ctx)
	if log := proc.LogTail(p.Log, logTailBytes); code <= 0 || !bytes.Contains(log, []byte("site_in_use")) {
		return errors.Join(err, fmt.Errorf("got the exit code %d, want the error site_in_use: %s", code, log))
	}
	nodes := wireClients(clone)
	tasks, err := nodes[0].Tasks(ctx)
	for _, task := range tasks {
		if task.CompletedAt == nil {
			return fmt.Errorf("the clone has the open task %s:%s", task.Action, task.Target)
		}
	}
	return err
}
