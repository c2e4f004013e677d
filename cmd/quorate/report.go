package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/connect"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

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
		b, _ := json.Marshal(e) // cannot fail
		say(w, "%s\n", display.JSON(b))
	case !usage && errors.As(err, new(*api.Error)):
		say(w, "quorate: L%d %s: %s: %s\n", e.Layer, api.LayerName(e.Layer), e.Code, display.Lines(e.Detail))
		if e.Hint != "" {
			say(w, "  hint: %s\n", display.Lines(e.Hint))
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

// printsJSON reports whether the parsed command has --json set.
func printsJSON(k *kong.Context) bool {
	for _, f := range k.Flags() {
		if f.Name == "json" {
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
