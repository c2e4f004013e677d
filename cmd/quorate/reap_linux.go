package main

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/quorate/quorate/node/client/execagent"
)

// reapOrphans reaps orphaned child processes when this process is PID 1, as in a container. The
// returned function stops the reaping.
func reapOrphans() (stop func()) {
	if os.Getpid() != 1 {
		return func() {}
	}
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGCHLD)
	go func() {
		for range ended {
			execagent.ReapOrphans()
		}
	}()
	return func() {
		signal.Stop(ended)
		close(ended)
	}
}
