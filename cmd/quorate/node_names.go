package main

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// resolveHost replaces a host name in c.ID with the ID of that host's node.
func (c *nodeChange) resolveHost(ctx context.Context, cl *client.Client) error {
	list, err := cl.Nodes(ctx)
	if err != nil {
		return err
	}
	c.ID, err = nodeNamed(list.Nodes, c.ID)
	return err
}

// nodeNamed returns the default ID of the only node on the named host. It returns name itself if that is an ID or
// matches nothing. Removed nodes count, so that a repeated removal never reaches a node's replacement.
func nodeNamed(nodes []api.ClusterNode, name string) (string, error) {
	defaultID := regexp.MustCompile(`^(.+)-[0-9a-f]{8}$`)
	var ids []string
	for _, n := range nodes {
		if n.NodeID == name {
			return name, nil
		}
		if m := defaultID.FindStringSubmatch(n.NodeID); m != nil && strings.EqualFold(m[1], name) {
			ids = append(ids, n.NodeID)
		}
	}
	switch len(ids) {
	case 0:
		return name, nil
	case 1:
		return ids[0], nil
	}
	return "", usageError{fmt.Errorf("host name %s matches the nodes %s; specify one ID (see `quorate node list`)", name, strings.Join(ids, ", "))}
}
