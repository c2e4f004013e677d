// Command quorate is the Quorate server and command-line client in one static binary. This package
// handles flags, signals, exit codes and output. The logic is in node, node/client, bench and
// chaos.
//
// Exit codes are 0 for success, 1 for a rejection or failure, and 2 for a usage error. Commands
// with additional exit codes list them in their --help.
package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/manual"
)

func main() { os.Exit(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr)) }

// Exit codes.
const (
	exitDone    = 0
	exitRefused = 1
	exitUsage   = 2
)

// console holds a command's standard streams.
type console struct {
	in       io.Reader
	out, err io.Writer
}

// newParser builds the command-line parser. It calls exit after printing help or the version.
func newParser(out, errw io.Writer, exit func(int)) (*kong.Kong, error) {
	return kong.New(new(cli), kong.Name("quorate"), kong.Description("Coordination for fleets of AI agents."),
		kong.Writers(out, errw), kong.Exit(exit), kong.UsageOnError(),
		kong.Help(printHelp), kong.ConfigureHelp(kong.HelpOptions{Compact: true}), kong.DefaultEnvars("QUORATE"),
		kong.Configuration(yamlConfig), trimLists(), valueMappers())
}

// failedCommand returns the command whose arguments caused a parse error, such as "quorate task".
func failedCommand(err error) string {
	if e := new(kong.ParseError); errors.As(err, &e) && e.Context != nil && e.Context.Selected() != nil {
		return e.Context.Selected().FullPath()
	}
	return "quorate"
}

// run executes a command line and returns its exit code.
func run(args []string, in io.Reader, out, errw io.Writer) int {
	if len(args) == 1 && args[0] == "hook" { // fast path: agents block on every hook call, and building the parser dominates its cost
		handleHookEvent(context.Background(), console{in, out, errw})
		return exitDone
	}
	exited := -1
	parser, err := newParser(out, errw, func(code int) { exited = code })
	if err != nil {
		say(errw, "quorate: %v\n", err)
		return exitUsage
	}
	if len(args) == 0 {
		args = []string{"--help"}
	}
	if args[0] == "complete" { // completion must work despite an invalid environment or configuration
		return report(errw, false, manual.Complete(out, parser.Model.Node, withoutDashes(args[1:])))
	}
	args = helpOn(parser, args)
	if file := os.Getenv("QUORATE_CONFIG"); file != "" { // kong reads the file only when it sees the flag
		args = append([]string{"--config", file}, args...) // a later --config overrides it
	}
	k, err := parser.Parse(args)
	if exited >= 0 { // --help
		return exited
	}
	if err != nil {
		if asksJSON(args) {
			return report(errw, true, usageError{err})
		}
		say(errw, "quorate: %v\n  run `%s --help` for usage\n", err, failedCommand(err))
		return exitUsage
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal kills the process
	k.BindTo(ctx, (*context.Context)(nil))
	return report(errw, printsJSON(k), k.Run(console{in, out, errw}))
}

// sleep waits between two polls. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
