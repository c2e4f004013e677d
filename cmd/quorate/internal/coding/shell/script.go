package shell

import (
	"errors"
	"fmt"
	"io"
	"path"
	"runtime"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Limits of the analysis. A line that exceeds one gets an error.
const (
	MaxLineBytes     = 1 << 20
	MaxDepth         = 200      // nested statements, substitutions, wrappers and function calls
	MaxCommands      = 10_000   // statements, counting each pass through a loop or function
	MaxExpandedBytes = 16 << 20 // all words and nested scripts after expansion
)

var (
	errTooLong  = fmt.Errorf("the line exceeds %d bytes", MaxLineBytes)
	errTooDeep  = fmt.Errorf("the line is nested more than %d levels deep", MaxDepth)
	errTooMany  = fmt.Errorf("the line has more than %d commands", MaxCommands)
	errTooLarge = fmt.Errorf("the line expands to more than %d bytes", MaxExpandedBytes)
)

// Script is an analysed shell line.
type Script struct {
	// Err is a syntax error or an exceeded limit. If it is set, the results of the methods may be incomplete.
	Err error

	line, dir string
	commands  []*command
	redirects []Write
	created   map[string]output // the content that the line writes to files, by absolute path
}

// command is a simple command. A wrapper and the command that it runs are separate commands.
type command struct {
	flow
	name, path string // see cmdpattern.Command
	args       []word
	env        []string
	dir        string
	wraps      bool // it only runs other commands, which are listed too
	variant    variant
}

// flow describes the position of a command in its line.
type flow struct {
	success, failure bool     // see Effect
	repeats          bool     // it may run several times
	tested           bool     // it is part of a condition, where set -e does not apply
	remote           bool     // it runs on another host or in a container
	stdin            output   // its standard input
	parent           *command // the wrapper that runs it
	choices          *choices // the values of variables in this pass; see eachValue
}

// hidden returns f for a command whose exit status does not reach the line's.
func (f flow) hidden() flow {
	f.success, f.failure = false, false
	return f
}

// Parse analyses a line that starts in the directory dir.
func Parse(line, dir string) *Script {
	s := &Script{line: line, dir: dir, created: map[string]output{}}
	w := &walker{script: s, scope: scope{dir: dir}}
	if len(line) > MaxLineBytes {
		s.Err = errTooLong
		return s
	}
	w.source(line, flow{success: true, failure: true})
	return s
}

// Commands returns the simple commands of the line, including those that wrappers run, for display.
func (s *Script) Commands() (list []string) {
	for _, c := range s.commands {
		list = append(list, c.String())
	}
	return list
}

// maxShown limits the text of a command in results.
const maxShown = 400

func (c *command) String() string {
	text := c.path
	for _, a := range c.args {
		if len(text) > maxShown {
			break
		}
		if arg := a.text[:min(len(a.text), maxShown)]; arg == "" || strings.ContainsAny(arg, " \t\n;|&") {
			text += fmt.Sprintf(" %q", arg)
		} else {
			text += " " + arg
		}
	}
	if len(text) > maxShown {
		return strings.ToValidUTF8(text[:maxShown], "") + "…"
	}
	return text
}

// programName returns the name of the program in a path, a package specification or a variable.
func programName(w word) string {
	name := path.Base(strings.ReplaceAll(w.text, `\`, "/"))
	if w.unknown && strings.HasPrefix(name, "$") { // $MAKE and $KUBECTL usually hold the program of that name
		name = strings.Trim(name, "${}")
	}
	if at := strings.LastIndex(name, "@"); at > 0 {
		name = name[:at]
	}
	return strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(name), ".exe"), ".cmd")
}

// parse parses text as Bash or, failing that, as Zsh.
func parse(text string) (*syntax.File, error) {
	file, err := syntax.NewParser().Parse(depthGuard{strings.NewReader(text)}, "")
	if err != nil && !errors.Is(err, errTooDeep) {
		if file, zshErr := syntax.NewParser(syntax.Variant(syntax.LangZsh)).Parse(depthGuard{strings.NewReader(text)}, ""); zshErr == nil {
			return file, nil
		}
	}
	return file, err
}

// depthGuard stops the parser, which recurses without a limit, before deep nesting overflows the stack.
type depthGuard struct{ io.Reader }

func (g depthGuard) Read(p []byte) (int, error) {
	const framesPerLevel = 30
	var pc [1]uintptr
	if runtime.Callers(MaxDepth*framesPerLevel, pc[:]) > 0 {
		return 0, errTooDeep
	}
	return g.Reader.Read(p)
}
