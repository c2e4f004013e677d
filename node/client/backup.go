package client

import (
	"context"
	"fmt"
	"io"
	"net/url"

	"github.com/quorate/quorate/node/api"
)

// CreateBackupCut pins all shards at one instant. Package backup calls it, and renews and deletes the cut.
func (c *Client) CreateBackupCut(ctx context.Context) (api.BackupCut, error) {
	return post[api.BackupCut](ctx, c, requestTimeout+longestWait, "/v1/backups/cuts", nil)
}

// RenewBackupCut keeps a cut for another [api.BackupCutTTL].
func (c *Client) RenewBackupCut(ctx context.Context, id string) error {
	return c.call(ctx, requestTimeout, "POST", "/v1/backups/cuts/"+url.PathEscape(id)+"/renew", nil, nil)
}

// DeleteBackupCut frees the files that a cut pins.
func (c *Client) DeleteBackupCut(ctx context.Context, id string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/backups/cuts/"+url.PathEscape(id), nil, nil)
}

// Backup streams one shard in raftstore's snapshot format: from the cut of [api.WithBackupCut], or else as its leader
// has it. The caller must verify and close the stream.
func (c *Client) Backup(ctx context.Context, shard uint32) (io.ReadCloser, error) {
	path := fmt.Sprintf("/v1/backup/%d", shard)
	if id := api.BackupCutOf(ctx); id != "" {
		path += "?cut=" + url.QueryEscape(id)
	}
	r := backoff{patience: c.patience}
	for {
		resp, err := c.open(ctx, path)
		if err == nil {
			return resp.Body, nil
		}
		if !retryable(err) || !r.again(ctx, err) {
			return nil, err
		}
	}
}
