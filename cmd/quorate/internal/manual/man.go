package manual

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// Pages returns man pages keyed by file name: one for the program and one for each top-level
// command. exits is the text of the EXIT STATUS section, and examples returns a command's
// example command lines.
func Pages(app *kong.Node, version, exits string, examples func(*kong.Node) []string) map[string]string {
	pages := map[string]string{}
	var commands []*kong.Node
	for _, c := range app.Children {
		if !c.Hidden {
			commands = append(commands, c)
			pages["quorate-"+c.Name+".1"] = commandPage(c, version, exits, examples)
		}
	}
	var p page
	p.begin("quorate", version, app.Help)
	p.line(".SH SYNOPSIS\n.B quorate\n.I command\n.RI [ flags ]")
	p.line(".SH COMMANDS")
	for _, c := range commands {
		p.line(".TP\n.BR quorate\\-%s (1)\n%s", roff(c.Name), roff(c.Help))
	}
	p.flags("GLOBAL FLAGS", app.Flags)
	p.line(".SH ENVIRONMENT\nA flag's description names its environment variable. Flags override variables, and variables override the file given by\n.BR \\-\\-config .\n.TP\n.B QUORATE_CONFIG\nPath of the configuration file.")
	p.exits(exits)
	p.line(".SH SEE ALSO\n.B quorate help\nlists the built-in documentation on concepts, operations, security and errors.")
	pages["quorate.1"] = p.String()
	return pages
}

func commandPage(c *kong.Node, version, exits string, examples func(*kong.Node) []string) string {
	var p page
	p.begin("quorate-"+c.Name, version, c.Help)
	leaves := c.Leaves(true)
	if len(leaves) == 0 {
		p.line(".SH SYNOPSIS\n%s", synopsis(c))
		p.text(".SH DESCRIPTION", c)
		p.flags("FLAGS", c.Flags)
	} else {
		shared := shared(leaves)
		p.line(".SH SYNOPSIS")
		for i, leaf := range leaves {
			if i > 0 {
				p.line(".br")
			}
			p.line("%s", synopsis(leaf))
		}
		p.line(".SH COMMANDS")
		for _, leaf := range leaves {
			p.text(".SS "+strings.TrimPrefix(leaf.FullPath(), "quorate "), leaf)
			p.each(slices.DeleteFunc(slices.Clone(leaf.Flags), func(f *kong.Flag) bool { return shared[flagKey(f)] }))
		}
		p.flags("COMMON FLAGS", slices.DeleteFunc(slices.Clone(leaves[0].Flags), func(f *kong.Flag) bool { return !shared[flagKey(f)] }))
	}
	p.exits(exits)
	p.line(".SH EXAMPLES\n.nf")
	for _, leaf := range leaves {
		p.lines(examples(leaf))
	}
	if len(leaves) == 0 {
		p.lines(examples(c))
	}
	p.line(".fi\n.SH SEE ALSO\n.BR quorate (1)")
	return p.String()
}

// shared returns the flags that all the given commands have in common, so that they are documented once.
func shared(leaves []*kong.Node) map[string]bool {
	all := map[string]bool{}
	for i, leaf := range leaves {
		has := map[string]bool{}
		for _, f := range leaf.Flags {
			has[flagKey(f)] = true
		}
		if i == 0 && len(leaves) > 1 {
			all = has
		}
		maps.DeleteFunc(all, func(k string, _ bool) bool { return !has[k] })
	}
	return all
}

func flagKey(f *kong.Flag) string { return f.String() + f.Help }

// synopsis returns a command's usage line, with optional flags shown as [flags].
func synopsis(n *kong.Node) string { return ".B " + roff(strings.TrimSpace("quorate "+n.Summary())) }

// page builds a page in man(7) format.
type page struct{ strings.Builder }

func (p *page) line(format string, args ...any) {
	p.WriteString(fmt.Sprintf(format, args...) + "\n")
}

func (p *page) lines(text []string) {
	for _, l := range text {
		p.line("%s", roff(l))
	}
}

func (p *page) begin(name, version, what string) {
	p.line(`.TH %s 1 "" "quorate %s" "Quorate"`, strings.ToUpper(roff(name)), roff(version))
	p.line(".SH NAME\n%s \\- %s", roff(name), roff(firstSentence(what)))
}

// text writes a heading followed by a command's help.
func (p *page) text(heading string, n *kong.Node) {
	p.line("%s\n%s", heading, roff(n.Help))
	for paragraph := range strings.SplitSeq(strings.TrimSpace(n.Detail), "\n\n") {
		if strings.Contains("\n"+paragraph, "\n ") { // preformatted text
			p.line(".PP\n.nf\n%s\n.fi", roff(paragraph))
		} else if paragraph != "" {
			p.line(".PP\n%s", roff(paragraph))
		}
	}
}

func (p *page) flags(heading string, flags []*kong.Flag) {
	if len(flags) > 0 {
		p.line(".SH %s", heading)
		p.each(flags)
	}
}

func (p *page) each(flags []*kong.Flag) {
	for _, f := range flags {
		if f.Hidden {
			continue
		}
		p.line(".TP\n.B %s\n%s", roff(f.String()), roff(f.Help))
		if len(f.Envs) > 0 {
			p.line("Environment: %s.", roff(strings.Join(f.Envs, ", ")))
		}
	}
}

func (p *page) exits(what string) { p.line(".SH EXIT STATUS\n%s", roff(what)) }

var troff = strings.NewReplacer(`\`, `\e`, "-", `\-`, "\n.", "\n\\&.", "\n'", "\n\\&'", "…", "...", "“", `\(lq`, "”", `\(rq`, "’", "'", "`", `\(ga`)

// roff escapes s for use as literal roff text.
func roff(s string) string {
	s = troff.Replace("\n" + s)[1:]
	if strings.HasPrefix(s, ".") || strings.HasPrefix(s, "'") {
		s = `\&` + s
	}
	return s
}
