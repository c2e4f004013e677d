package backup

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Cutter is implemented by a [Source] that can pin all shards at one instant, as *client.Client does. Its Backup method
// then gets a context from [api.WithBackupCut]. The backup of any other source is not [Manifest.Consistent].
type Cutter interface {
	CreateBackupCut(ctx context.Context) (api.BackupCut, error)
	RenewBackupCut(ctx context.Context, id string) error
	DeleteBackupCut(ctx context.Context, id string) error
}

const (
	renewInterval = api.BackupCutTTL / 6
	deleteTimeout = 5 * time.Second // the nodes also delete a cut when it expires
)

// openCut creates a cut, and renews it until release is called. The cut is empty if the source cannot make one.
func openCut(ctx context.Context, src Source) (cut api.BackupCut, release func(), err error) {
	cutter, ok := src.(Cutter)
	if ok {
		cut, err = cutter.CreateBackupCut(ctx)
	}
	if hasStatus(err, http.StatusNotFound) || hasStatus(err, http.StatusMethodNotAllowed) { // an earlier release
		err = nil
	}
	if err != nil || cut.ID == "" {
		return api.BackupCut{}, func() {}, err
	}
	renewing, stop := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() {
		for {
			select {
			case <-renewing.Done():
				return
			case <-time.After(renewInterval):
				_ = cutter.RenewBackupCut(renewing, cut.ID) // the next read reports an expired cut
			}
		}
	})
	return cut, sync.OnceFunc(func() {
		stop()
		renewer.Wait()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), deleteTimeout)
		defer cancel()
		_ = cutter.DeleteBackupCut(ctx, cut.ID)
	}), nil
}

// openShard reads a shard from the cut that ctx names, unless the request reaches a node of an earlier release.
func openShard(ctx context.Context, src Source, shard uint32) (io.ReadCloser, error) {
	body, err := src.Backup(ctx, shard)
	if api.BackupCutOf(ctx) != "" && hasStatus(err, http.StatusBadRequest) {
		return src.Backup(api.WithBackupCut(ctx, ""), shard)
	}
	return body, err
}

func hasStatus(err error, status int) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Status == status
}

// needsRestart reports whether a backup that failed with err can succeed if it starts from the beginning.
func needsRestart(err error) bool { return errors.Is(err, errGrown) || hasStatus(err, http.StatusGone) }
