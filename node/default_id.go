package node

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"

	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/files"
)

// openIdentity loads the node's identity, or creates it in an empty data directory.
func (c *Config) openIdentity() (bootstrap.Identity, error) {
	disk := files.FS{FS: c.FS}
	id := c.NodeID
	if id == "" {
		if _, err := bootstrap.Load(disk, c.DataDir); errors.Is(err, bootstrap.ErrNoIdentity) {
			host, _ := os.Hostname() // empty on error
			id = defaultNodeID(host)
		}
	}
	return bootstrap.Open(disk, c.DataDir, id, c.Cluster)
}

// defaultNodeID returns a host's short name with a random suffix. The name alone is not unique: a host may run
// several nodes, its clones share its name, and a wiped node returns while its predecessor is still a member.
func defaultNodeID(host string) string {
	name, _, _ := strings.Cut(strings.ToLower(host), ".")
	suffix := fmt.Sprintf("-%08x", rand.Uint32()) // the CLI relies on this form to find a host's node
	id := name[:min(len(name), members.MaxNodeIDBytes-len(suffix))] + suffix
	if !members.NodeIDPattern.MatchString(id) {
		return "node" + suffix
	}
	return id
}
