package main

import (
	"context"
	"path/filepath"

	"github.com/quorate/quorate/node"
)

// firstTokenCommand returns the command that creates an administrator's token through a node's socket.
func firstTokenCommand(dataDir string) string {
	return commandLine([]string{"quorate", "token", "create", "--api", "unix:" + filepath.Join(dataDir, "admin.sock"), "--name", "admin", "--role", "admin"})
}

// suggestFirstToken waits for a secure cluster to form. If it has no token, it prints the command that creates one.
func (c *startCmd) suggestFirstToken(ctx context.Context, con console, cfg *node.Config, n *node.Node) {
	secure := (len(cfg.ClusterKey) > 0 || c.Auth) && !c.NoAuth
	if !secure || c.FirstToken != "" || n.AwaitReady(ctx) != nil {
		return
	}
	list, err := n.Tokens(ctx)
	if err != nil || len(list.Tokens) > 0 { // a hint is not worth an error
		return
	}
	dir, err := filepath.Abs(c.DataDir)
	if err != nil {
		dir = c.DataDir
	}
	if c.LogFormat == "text" && isTerminal(con.err) {
		say(con.err, "\nThe cluster is ready, and has no token yet. Create the first one on this host:\n\n  %s\n\n", firstTokenCommand(dir))
		return
	}
	cfg.Logger.Info("the cluster has no token yet; create the first one on this host", "layer", "L2", "node", n.NodeID(), "command", firstTokenCommand(dir))
}
