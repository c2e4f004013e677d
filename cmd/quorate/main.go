// Command quorate is the Quorate server and command-line client in one static binary. This package
// handles flags, signals, exit codes and output. The logic is in its internal packages and in
// node, node/client, bench and chaos.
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
	"reflect"
	"slices"
	"strings"
	"syscall"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/connect"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/manual"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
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
// It omits the fields that match a pattern in ignore.
func newParser(out, errw io.Writer, exit func(int), ignore ...string) (*kong.Kong, error) {
	return kong.New(new(cli), kong.Name("quorate"), kong.Description("Coordination for fleets of AI agents."),
		kong.Writers(out, errw), kong.Exit(exit), kong.UsageOnError(),
		kong.Help(printHelp), kong.ConfigureHelp(kong.HelpOptions{Compact: true}), kong.DefaultEnvars("QUORATE"),
		kong.Configuration(yamlConfig), trimLists(), valueMappers(), numberPlaceholders(), kong.IgnoreFields(ignore...))
}

// otherCommands returns patterns for the fields of cli that are not needed to parse args. Building
// the parser for every command takes longer than most commands run.
func otherCommands(args []string) (patterns []string) {
	// Help, completion and man pages cover all commands, and so do the keys of a configuration file.
	if len(args) == 0 || slices.Contains([]string{"help", "complete", "manual"}, args[0]) || os.Getenv("QUORATE_CONFIG") != "" ||
		slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, "--config") }) {
		return nil
	}
	var others []string
	found := false
	for f := range reflect.TypeFor[cli]().Fields() {
		if _, isCommand := f.Tag.Lookup("cmd"); isCommand && strings.ToLower(f.Name) == args[0] {
			found = true
		} else if isCommand {
			others = append(others, f.Name)
		}
	}
	if !found {
		return nil // the error suggests a similar command
	}
	return []string{`^cli\.(` + strings.Join(others, "|") + `)$`}
}

// run executes a command line and returns its exit code.
func run(args []string, in io.Reader, out, errw io.Writer) int {
	if len(args) == 1 && args[0] == "hook" { // fast path: agents block on every hook call
		handleHookEvent(taskContext(), console{in, out, errw})
		return exitDone
	}
	exited := -1
	parser, err := newParser(out, errw, func(code int) { exited = code }, otherCommands(args)...)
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
		command, err := explainParseError(err)
		if asksJSON(args) {
			return report(errw, true, usageError{err})
		}
		say(errw, "quorate: %v\n  run `%s --help` for usage\n", err, command)
		return exitUsage
	}
	ctx, stop := signal.NotifyContext(taskContext(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal kills the process
	ctx, stopWatching := surviveHangups(ctx, k.Selected(), errw)
	defer stopWatching()
	return report(errw, flagIsSet(k, "json"), runCommand(ctx, k, console{in, out, errw}))
}

// usageError is an error in the command line. It results in exit code 2.
type usageError struct{ error }

func isUsage(err error) bool {
	return errors.As(err, new(usageError)) || errors.As(err, new(connect.UsageError))
}

// exitError is an error with a command-specific exit code.
type exitError struct {
	error
	code int
}

func (e exitError) Unwrap() error { return e.error }

// report prints err with its layer and hint, and returns the exit code. With asJSON it prints one
// line of problem JSON in the API's format. Callers pass standard error as w, so that standard
// output contains only results.
func report(w io.Writer, asJSON bool, err error) int {
	if err == nil {
		return exitDone
	}
	var exit exitError
	usage := isUsage(err)
	e := problem(err)
	switch {
	case asJSON:
		printJSONLine(w, e)
	case !usage && errors.As(err, new(*api.Error)):
		say(w, "quorate: L%d %s: %s: %s\n", e.Layer, api.LayerName(e.Layer), e.Code, display.Lines(e.Detail))
		if e.Hint != "" {
			say(w, "  hint: %s\n", display.Lines(e.Hint))
		}
		if e.Code == "tls_wanted" || e.Code == "token_missing" {
			say(w, "  for a new cluster's first token, run this on a node's host: %s\n", firstTokenCommand("DATA-DIR"))
		}
	default:
		say(w, "quorate: %s\n", display.Lines(e.Detail))
	}
	switch {
	case errors.As(err, &exit):
		return exit.code
	case usage:
		return exitUsage
	}
	return exitRefused
}

// problem converts any error to an API error.
func problem(err error) *api.Error {
	var e *api.Error
	switch {
	case isUsage(err):
		return api.Errorf(400, 2, "usage", api.RetryNo, "%v", err)
	case errors.As(err, &e):
		return e
	case errors.Is(err, context.Canceled):
		return api.Errorf(499, 2, "interrupted", api.RetrySameKey, "interrupted")
	case errors.Is(err, client.ErrNoAnswer):
		return api.Errorf(503, 2, "no_answer", api.RetrySameKey, "%v", err)
	}
	return api.Errorf(500, 1, "failed", api.RetryNo, "%v", err)
}

// flagIsSet reports whether a boolean flag of the parsed command is true.
func flagIsSet(k *kong.Context, name string) bool {
	for _, f := range k.Flags() {
		if f.Name == name {
			b, _ := k.FlagValue(f).(bool)
			return b
		}
	}
	return false
}

// asksJSON reports whether args contain --json. It is used when parsing fails.
func asksJSON(args []string) bool {
	if i := slices.Index(args, "--"); i >= 0 {
		args = args[:i]
	}
	return slices.Contains(args, "--json")
}

func asUsage(err error) error {
	if err != nil {
		return usageError{err}
	}
	return nil
}
