// Command minimal is the smallest useful program that embeds a node: a one-node cluster with the edge
// preset and its data in the working directory. It exists to be measured:
//
//	go build -tags quorate_slim -trimpath -ldflags='-s -w' -o bin/minimal ./bench/minimal
//	quorate bench edge --program bin/minimal
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/quorate/quorate/node"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg := node.Edge()
	cfg.DataDir, cfg.BootstrapExpect = "data", 1
	cfg.APIAddr, cfg.PeerAddr, cfg.GossipAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	n, err := node.Open(cfg)
	if err != nil {
		log.Fatal(err)
	}
	<-ctx.Done()
	if err := n.Close(); err != nil {
		log.Fatal(err)
	}
}
