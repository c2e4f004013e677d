package main

import (
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/manual"
)

// connectionFlags are the names of apiFlags.
var connectionFlags = strings.Fields("api login token token-file patience tls-ca tls-cert tls-key")

// mainFlags lists the flags that --help describes, for commands with too many. It only names the others.
var mainFlags = map[string]string{
	"action run":     "verb key input stdin guarantee wait fleet verify rollback approvers json unknown-exit not-done-exit",
	"agent run":      "id can fleet max timeout drain last-line outage-exit unknown-exit not-done-exit state-dir",
	"agent test":     "can limit skip json cases min-score scorer",
	"credential put": "preset model-api origin header allow fleet agent while keep replace json",
	"crew run":       "test setup agents command acp agent-args review into remote budget task-budget until keep-running",
	"eval":           "capability against each-agent input-field expect-field scorer within threshold dry-run json",
	"start":          "data-dir node-id zone api peer gossip join advertise bootstrap-expect preset task-retention backup-dir cluster-key",
	"submit":         "input guarantee key priority after deadline delay max-retries attempt-timeout fleet customer limit limit-key file wait json",
}

// briefParagraphs is the number of paragraphs that --help prints of a long description.
var briefParagraphs = map[string]int{"start": 0, "restore": 5, "credential put": 4, "task retry": 4, "eval": 4, "agent test": 4, "budget charges": 4}

func hasFlag(flags []*kong.Flag, name string) bool {
	return slices.ContainsFunc(flags, func(f *kong.Flag) bool { return f.Name == name })
}

// printBriefHelp prints a command's own flags, and writes a summary of the rest to footer. It hides
// the rest in kong's model, which is not used after the help is printed.
func printBriefHelp(options kong.HelpOptions, ctx *kong.Context, footer *strings.Builder) error {
	command := ctx.Selected()
	flags := slices.Concat(command.AllFlags(true)...)
	described := strings.Fields(mainFlags[command.Path()])
	var shared, more []string
	for _, f := range flags {
		switch {
		case isShared(ctx.Kong, flags, f):
			shared = append(shared, "--"+f.Name)
			f.Hidden = true
		case len(described) > 0 && !slices.Contains(described, f.Name):
			more = append(more, "--"+f.Name)
			f.Hidden = true
		}
	}
	omitted := "All flags and their variables"
	if n, ok := briefParagraphs[command.Path()]; ok {
		paragraphs := strings.Split(command.Detail, "\n\n")
		command.Detail = strings.Join(paragraphs[:min(n, len(paragraphs))], "\n\n")
		omitted = "Further rules, all flags and their variables"
	}
	width := columns(ctx.Stdout)
	footer.WriteString("\n")
	if len(more) > 0 {
		footer.WriteString(manual.Wrap("More flags: "+strings.Join(more, ", "), width))
	}
	footer.WriteString(manual.Wrap("Shared flags: "+strings.Join(shared, ", "), width))
	say(footer, "%s: quorate help --all %s\n", omitted, commandName(command))
	if command.Parent == ctx.Model.Node {
		footer.WriteString(newSearcher(ctx.Stdout).Related(command.Name))
	}
	options.ValueFormatter = func(v *kong.Value) string { return v.Help }
	return kong.DefaultHelpPrinter(options, ctx)
}

// commandName returns the words that select a command, without the aliases that kong's Path adds.
func commandName(command *kong.Node) string {
	if command.Parent == nil {
		return ""
	}
	return strings.TrimSpace(commandName(command.Parent) + " " + command.Name)
}

// printFullHelp prints a command's whole description, and every flag with its environment variable.
func printFullHelp(app *kong.Kong, words []string) error {
	ctx, err := kong.Trace(app, words)
	if err != nil {
		return err
	}
	if ctx.Error != nil {
		return usageError{ctx.Error}
	}
	flags := ctx.Flags()
	shared := &kong.Group{Key: "shared", Title: "Shared flags:"}
	for _, f := range flags {
		if isShared(app, flags, f) {
			f.Group = shared
		}
	}
	options := kong.HelpOptions{Compact: true, ValueFormatter: kong.DefaultHelpValueFormatter}
	if command := ctx.Selected(); command != nil && command.Parent.DefaultCmd == command && !slices.Contains(words, command.Name) {
		// The words name a group, and kong has selected its default command. Describe both.
		group := *ctx
		group.Path = ctx.Path[:slices.IndexFunc(ctx.Path, func(p *kong.Path) bool { return p.Command == command })]
		if err := kong.DefaultHelpPrinter(options, &group); err != nil {
			return err
		}
		say(app.Stdout, "\n")
	}
	return kong.DefaultHelpPrinter(options, ctx)
}

// isShared reports whether f, one of a command's flags, is a global flag or a connection flag.
func isShared(app *kong.Kong, flags []*kong.Flag, f *kong.Flag) bool {
	connects := hasFlag(flags, "login") && hasFlag(flags, "patience")
	return slices.Contains(app.Model.Flags, f) || connects && slices.Contains(connectionFlags, f.Name)
}

// numberPlaceholders replaces the placeholders that kong derives from Go's numeric types, such as INT-64.
func numberPlaceholders() kong.Option {
	return kong.PostBuild(func(k *kong.Kong) error {
		return kong.Visit(k.Model, func(v kong.Visitable, next kong.Next) error {
			if f, ok := v.(*kong.Flag); ok && f.PlaceHolder == "" && !f.HasDefault {
				f.PlaceHolder = numberPlaceholder(f)
			}
			return next(nil)
		})
	})
}

// numberPlaceholder returns the placeholder of a numeric flag, or "" for any other flag.
func numberPlaceholder(f *kong.Flag) string {
	t := f.Target.Type()
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch zero := reflect.Zero(t); {
	case f.Tag.Type == "bytes":
		return "BYTES"
	case t.Name() == "Duration":
		return "DURATION"
	case zero.CanInt(), zero.CanUint():
		return "N"
	case zero.CanFloat():
		return "NUMBER"
	}
	return ""
}
