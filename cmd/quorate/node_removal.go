package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// confirm warns if the cluster will survive no failure after the removal, and then asks at a terminal.
func (c *nodeRemoveCmd) confirm(ctx context.Context, con console, cl *client.Client) error {
	v, err := readStatus(ctx, cl)
	if err != nil {
		return err
	}
	warning := removalWarning(&v, c.ID)
	if warning == "" {
		return nil
	}
	interactive := isTerminal(con.in) && isTerminal(con.err)
	say(con.err, "warning: %s\n", warning)
	if interactive && !c.Yes && !confirmed(ctx, con, "Remove "+c.ID+" permanently?") {
		return errors.New("not confirmed; nothing was changed")
	}
	return nil
}

// removalWarning returns a warning if the cluster will survive no failure without a node, or "".
func removalWarning(v *api.Cluster, id string) string {
	var remaining, down int
	isMember := false
	for _, n := range v.Nodes {
		switch {
		case n.Role == "gateway" || n.Role == "removing":
		case n.NodeID == id:
			isMember = n.Role != "joining"
		case n.Role != "draining" && n.Role != "away":
			remaining++
			if n.State != "alive" {
				down++
			}
		}
	}
	factor := 3 // of the releases that do not report it
	if v.Replication != nil {
		factor = v.Replication.Factor
	}
	tolerated := (min(factor, remaining) - 1) / 2
	if !isMember || remaining < 2 || tolerated > down { // the cluster refuses to shrink to one node
		return ""
	}
	remedy := "add a node first with `quorate node add ID`"
	if down > 0 {
		remedy = "start or replace the unreachable nodes first"
	}
	return fmt.Sprintf("without %s, the cluster has %s and will survive no further failure. A removal is permanent; to stay fault-tolerant, %s",
		id, plural(remaining-down, "running node", "running nodes"), remedy)
}
