package realtime

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/quorate/quorate/node"
)

func BenchNodes(b testing.TB, count int) []*node.Node {
	b.Helper()
	var nodes []*node.Node
	var join []string
	for i := range count {
		n, err := node.Open(node.Config{DataDir: b.TempDir(), NodeID: fmt.Sprint("n", i), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
			Join: join, BootstrapExpect: count, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = n.Close() })
		nodes, join = append(nodes, n), append(join, n.GossipAddr())
	}
	for _, n := range nodes {
		if err := n.AwaitReady(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
	return nodes
}
