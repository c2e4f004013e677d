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
