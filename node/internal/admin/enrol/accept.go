package enrol

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/auth/security"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/files"
)

// enrolTimeout is how long Accept retries while no member responds.
const enrolTimeout = 10 * time.Second

// seedsFile stores the join addresses to use when node.Config.Join is empty.
const seedsFile = "seeds"

// Accept fetches the cluster key with an encoded invitation, and initializes the data directory dir.
func Accept(ctx context.Context, dir, text string, certs []tls.Certificate) (e api.Enrolment, err error) {
	disk := files.FS{}
	switch _, err := bootstrap.Load(disk, dir); {
	case err == nil:
		return e, fmt.Errorf("%s already contains a node's data: use an empty directory", dir)
	case !errors.Is(err, bootstrap.ErrNoIdentity):
		return e, fmt.Errorf("cannot use %s as a new data directory: %w", dir, err)
	}
	in, err := decodeInvitation(text)
	if err != nil {
		return e, err
	}
	conf, err := authority.Pin(in.Authority)
	if err != nil {
		return e, err
	}
	conf.Certificates = certs
	direct := new(net.Dialer).DialContext // traffic between nodes never uses a proxy
	cl, err := client.New(client.Config{URLs: in.API, TLS: conf, Token: in.Token, Patience: enrolTimeout, Dial: direct})
	if err != nil {
		return e, err
	}
	defer cl.Close()
	if e, err = cl.EnrolNode(ctx); err != nil {
		return e, err
	}
	if _, err := pki.ReadRing([]byte(e.ClusterKey)); err != nil {
		return e, err
	}
	applyOwner := files.InheritOwner(dir)
	defer func() { err = errors.Join(err, applyOwner()) }()
	if err := disk.MkdirAll(dir); err != nil {
		return e, err
	}
	for _, f := range []struct{ name, text string }{{seedsFile, strings.Join(e.Join, "\n") + "\n"}, {security.KeyFile, e.ClusterKey}} {
		if err := disk.Replace(filepath.Join(dir, f.name), []byte(f.text)); err != nil {
			return e, err
		}
	}
	_, err = bootstrap.Create(disk, dir, e.NodeID, e.Cluster)
	return e, err
}

// Seeds returns the join addresses that Accept has stored.
func Seeds(disk files.FS, dir string) []string {
	b, _ := disk.Read(filepath.Join(dir, seedsFile)) // if the file is unreadable, the node waits and logs the reason
	return strings.Fields(string(b))
}
