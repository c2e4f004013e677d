package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

type clusterCmd struct {
	CA          clusterCACmd     `cmd:"" name:"ca" help:"Print the cluster's CA certificate as PEM."`
	RotateKey   rotateKeyCmd     `cmd:"" help:"Replace the cluster key without downtime."`
	Growth      growthCmd        `cmd:"" help:"Show or limit the growth of the number of task shards."`
	Replication replicationCmd   `cmd:"" help:"Show or set the number of replicas per shard."`
	Format      clusterFormatCmd `cmd:"" help:"Show the ledger format, or release its hold to finish an upgrade."`

	Verification verificationCmd `cmd:"" help:"Show or end the verification of new effects after a restore."`
}

type rotateKeyCmd struct {
	apiFlags `embed:""`
	Out      string        `xor:"key" env:"-" placeholder:"FILE" help:"Save the new key to this file, which must not exist. Default: a new file under quorate/keys in the user's configuration directory."`
	Key      string        `xor:"key" env:"-" placeholder:"FILE" help:"Rotate to the key in this file, from quorate keygen, instead of generating one."`
	Wait     time.Duration `default:"1m" help:"How long to wait for the old key to be retired."`
	JSON     bool          `name:"json" help:"Print JSON."`
}

// Help describes where the new key goes.
func (rotateKeyCmd) Help() string {
	return `The new key is saved before the cluster receives it. New nodes and later
backups need the new key; earlier backups still need the old one.

A new node with the old key exits, and names both fingerprints. The old key
cannot fetch the new one, because a rotation must lock out its holders. Saved
logins accept the new CA, because the old key signs it.

In the API, "PUT /v1/cluster/key" rotates to a given key. "POST
/v1/cluster/key" generates a key that exists only on the nodes. Copy
cluster.key from a data directory afterwards.`
}

// rotation is the JSON output of the key rotation command.
type rotation struct {
	api.KeyRotation
	KeyFile string `json:"key_file,omitempty"`
}

// rotationPoll is the polling interval for rotation progress.
const rotationPoll = 500 * time.Millisecond

// Run starts a key rotation and waits until the old key is retired.
func (c *rotateKeyCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	x, file, err := c.begin(ctx, con, cl)
	if err != nil {
		return err
	}
	if file != "" && !c.JSON {
		say(con.out, "the new key is in %s\nsave it: new nodes and later backups need it. Earlier backups need the old key\n", file)
	}
	ctx, cancel := context.WithTimeout(ctx, c.Wait)
	defer cancel()
	defer explainWait(ctx, "every node to switch to the new key")()
	for x.Stage != api.KeyDone && ctxtime.Sleep(ctx, rotationPoll) {
		if now, err := cl.KeyRotation(ctx); err == nil {
			x = now
		}
	}
	if x.Stage != api.KeyDone {
		if c.JSON {
			return errors.Join(printJSON(con.out, rotation{x, file}), errRotationPending)
		}
		say(con.err, "the old key stays valid until these nodes switch: %s. Check progress with `quorate doctor`\n", strings.Join(x.WaitsFor, ", "))
		return errRotationPending
	}
	if c.JSON {
		return printJSON(con.out, rotation{x, file})
	}
	return say(con.out, "the cluster key was rotated. The new CA fingerprint is\n  %s\nSaved logins pick it up automatically\n", x.Authority)
}

var errRotationPending = errors.New("the key rotation has not finished yet")

// begin starts the rotation and returns the file that holds the new key.
func (c *rotateKeyCmd) begin(ctx context.Context, con console, cl *client.Client) (x api.KeyRotation, file string, err error) {
	if _, err = cl.KeyRotation(ctx); err != nil { // create no file if the cluster is unreachable
		return x, "", err
	}
	// Without --key or --out, fall back to a key that only the nodes have. That works even with a read-only
	// home directory, or with a node of an earlier release.
	onNodesOnly := func(cause error) (api.KeyRotation, string, error) {
		if c.Key != "" || c.Out != "" {
			return x, "", cause
		}
		say(con.err, "warning: the new key cannot be saved here (%v). Save cluster.key from a node's data directory afterwards: later backups need it\n", cause)
		x, err := cl.RotateKey(ctx)
		return x, "", err
	}
	key, file, err := c.newKey()
	if err != nil {
		return onNodesOnly(fileError(err))
	}
	if x, err = cl.RotateKeyTo(ctx, key); err == nil || c.Key != "" {
		return x, file, err
	}
	if e := new(api.Error); errors.As(err, &e) && e.Status == http.StatusMethodNotAllowed {
		_ = os.Remove(file) // an unused key is harmless
		return onNodesOnly(e.WithHint("finish the upgrade: this node's release cannot receive a key"))
	}
	say(con.err, "the rotation may have started: keep %s, and repeat the command with --key %s\n", file, file)
	return x, file, err
}

// newKey reads the key that the operator supplied, or generates a key and saves it durably.
func (c *rotateKeyCmd) newKey() (key []byte, file string, err error) {
	if c.Key != "" {
		if key, err = readPrefix(c.Key, maxKeyFile); err == nil {
			key, err = textfile.Read(key)
		}
		return key, c.Key, err
	}
	f, err := c.createKeyFile()
	if err != nil {
		return nil, "", err
	}
	key = node.NewClusterKey()
	_, err = f.Write(key)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return nil, "", errors.Join(err, os.Remove(f.Name()))
	}
	dir, err := os.Open(filepath.Dir(f.Name()))
	if err != nil {
		return nil, "", err
	}
	return key, f.Name(), errors.Join(dir.Sync(), dir.Close())
}

func (c *rotateKeyCmd) createKeyFile() (*os.File, error) {
	if c.Out != "" {
		return os.OpenFile(c.Out, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	}
	config, err := os.UserConfigDir()
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(config, "quorate", "keys")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return os.CreateTemp(dir, fmt.Sprintf("cluster-%s-*.key", time.Now().UTC().Format("20060102T150405Z")))
}

type keygenCmd struct {
	FirstToken bool `env:"-" help:"Generate a token for quorate start --first-token instead."`
}

// Help returns the details that --help prints.
func (*keygenCmd) Help() string {
	return `Each node stores the key as cluster.key in its data directory, and two keys
during a rotation. Once it has joined, it needs no --cluster-key, and a wrong
key file causes only a warning.

A cluster accepts a first token once, and only if it has no token. A revoked
first token stays revoked, and a different one has no effect.`
}

func (c keygenCmd) Run(con console) error {
	if err := restrictToOwner(con.out); err != nil {
		return err
	}
	generate := node.NewClusterKey
	if c.FirstToken {
		generate = node.NewFirstToken
	}
	_, err := con.out.Write(generate())
	return err
}

// maxKeyFile limits the size of a key file, in any encoding.
const maxKeyFile = 4 << 10

// clusterKey reads the --cluster-key file. The file may be missing if the data directory already
// has a copy of the key.
func clusterKey(path, dataDir string, log *slog.Logger) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) && dataDir != "" {
		if _, kept := os.Stat(filepath.Join(dataDir, "cluster.key")); kept == nil {
			log.Warn("cluster key file not found; using the copy in the data directory", "layer", "L2", "file", path)
			return nil, nil
		}
	}
	if err != nil {
		return nil, usageError{fmt.Errorf("--cluster-key: %w", err)}
	}
	defer f.Close()
	if st, err := f.Stat(); err == nil && st.Mode().IsRegular() && st.Mode().Perm()&0o027 != 0 { // a service reads it through its group
		log.Warn("the cluster key file is readable by other users; run chmod 600 or 640 on it", "layer", "L2", "file", path)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxKeyFile))
	if err != nil {
		return nil, usageError{fmt.Errorf("--cluster-key: %w", err)}
	}
	if len(b) == 0 {
		return nil, usageError{fmt.Errorf("--cluster-key %s: the file is empty; generate a key with quorate keygen", path)}
	}
	return b, nil
}
