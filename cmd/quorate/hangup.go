package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/alecthomas/kong"
)

// serverCommands run until they are stopped. Hooks that rotate certificates and logs send SIGHUP to such processes.
var serverCommands = []string{"start", "dev", "local", "agent run", "crew run", "link run"}

// surviveHangups keeps SIGHUP from killing a server command. If the command's terminal has closed, the signal
// cancels the returned context, as SIGTERM does. It is caught instead of ignored, which child processes would inherit.
func surviveHangups(ctx context.Context, command *kong.Node, errw io.Writer) (_ context.Context, stop func()) {
	if !isWithin(command, serverCommands) || signal.Ignored(syscall.SIGHUP) { // as under nohup
		return ctx, func() {}
	}
	log := slog.New(slog.NewTextHandler(errw, nil))
	if c, ok := command.Target.Addr().Interface().(interface{ logger(io.Writer) *slog.Logger }); ok {
		log = c.logger(errw)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	hadTerminal := hasControllingTerminal()
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for range hangups {
			if hadTerminal && !hasControllingTerminal() {
				cancel(errors.New("the terminal was closed"))
			} else {
				log.Info("SIGHUP ignored; send SIGTERM to stop", "layer", "L1")
			}
		}
	})
	return ctx, func() {
		signal.Stop(hangups)
		close(hangups)
		watcher.Wait()
		cancel(nil)
	}
}

func hasControllingTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err == nil {
		tty.Close()
	}
	return err == nil
}
