package shell

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// walker visits the syntax tree in the order of execution and records the commands in script.
type walker struct {
	scope
	script              *Script
	depth, steps, bytes int
	stopped             bool     // a limit was exceeded
	recovering          bool     // the lines of an invalid script are being parsed one by one
	calling             []string // functions that are being visited
}

// scope is the state that a subshell cannot change for its parent.
type scope struct {
	dir, previous     string
	pushed            []string
	vars              variables
	exported          []string // names
	params            []word
	funcs             map[string]*syntax.Stmt
	shared            bool // vars and funcs belong to the parent, so they are copied before a change
	errexit, pipefail bool
	mayExit           bool // an earlier command may have ended the shell with status 0
}

// spend counts expanded text and reports whether the analysis may continue.
func (w *walker) spend(bytes int) bool {
	if w.bytes += bytes; w.bytes > MaxExpandedBytes {
		w.stop(errTooLarge)
	}
	return !w.stopped
}

func (w *walker) stop(err error) { w.script.Err, w.stopped = cmp.Or(w.script.Err, err), true }

// enter counts a step and a level of nesting. If it returns true, the caller must call leave.
func (w *walker) enter() bool {
	if w.steps++; w.steps > MaxCommands {
		w.stop(errTooMany)
	} else if w.depth >= MaxDepth {
		w.stop(errTooDeep)
	}
	if !w.stopped {
		w.depth++
	}
	return !w.stopped
}

func (w *walker) leave() { w.depth-- }

// subshell starts a subshell and returns the function that ends it.
func (w *walker) subshell() (end func()) {
	saved := w.scope
	w.shared = true
	return func() { w.scope = saved }
}

func (w *walker) ownScope() {
	if w.shared || w.vars == nil {
		vars, funcs := variables{}, map[string]*syntax.Stmt{}
		const entryCost = 16
		w.spend(entryCost * (len(w.vars) + len(w.funcs)))
		maps.Copy(vars, w.vars)
		maps.Copy(funcs, w.funcs)
		w.vars, w.funcs, w.shared = vars, funcs, false
	}
}

// source visits shell text in the current scope.
func (w *walker) source(text string, f flow) (out output) {
	if !w.spend(len(text) + wordCost) {
		return out
	}
	file, err := parse(text)
	switch {
	case err == nil:
		return w.list(file.Stmts, f)
	case errors.Is(err, errTooDeep):
		w.stop(errTooDeep)
	case !w.recovering: // a shell runs the lines before the mistake, and another shell may accept them all
		w.script.Err, w.recovering = cmp.Or(w.script.Err, err), true
		for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune("\n;&|()`", r) }) {
			w.source(strings.NewReplacer(`"`, "", "'", "").Replace(line), f.hidden())
		}
		w.recovering = false
	}
	return out
}

func (w *walker) list(stmts []*syntax.Stmt, f flow) (out output) {
	for i, s := range stmts {
		own := f
		if i < len(stmts)-1 {
			_, simple := s.Cmd.(*syntax.CallExpr)
			b, _ := s.Cmd.(*syntax.BinaryCmd)
			own.failure = false
			own.success = f.success && w.errexit && !f.tested && (simple || b != nil && isPipe(b))
		}
		next := w.stmt(s, own)
		if w.spend(wordCost * (len(next.parts) + len(next.files))) {
			out.parts, out.files = append(out.parts, next.parts...), append(out.files, next.files...)
			out.unknown = out.unknown || next.unknown
		}
	}
	return out
}

func isPipe(b *syntax.BinaryCmd) bool { return b.Op == syntax.Pipe || b.Op == syntax.PipeAll }

func (w *walker) stmt(s *syntax.Stmt, f flow) output {
	if s == nil || !w.enter() {
		return output{unknown: true}
	}
	defer w.leave()
	if s.Negated || s.Background || s.Coprocess || s.Disown {
		f = f.hidden()
	}
	if s.Background {
		defer w.subshell()()
	}
	switch c := s.Cmd.(type) {
	case *syntax.BinaryCmd:
		if !isPipe(c) {
			return w.redirected(s, f)
		}
	case *syntax.CallExpr, *syntax.DeclClause, nil:
	default:
		return w.redirected(s, f)
	}
	return w.eachValue(f, func(f flow) output { return w.redirected(s, f) })
}

// redirected visits a statement's redirections and its command.
func (w *walker) redirected(s *syntax.Stmt, f flow) output {
	known := len(w.script.redirects)
	for _, r := range s.Redirs {
		w.redirect(r, &f)
	}
	targets := w.script.redirects[known:]
	out := w.compound(s.Cmd, f)
	for _, t := range targets {
		if old := w.script.created[t.Path]; len(out.parts) > 0 && t.Path != "" && w.spend(old.size()) {
			w.script.created[t.Path] = output{parts: slices.Concat(old.parts, out.parts)}
		}
	}
	return out
}

func (w *walker) compound(cmd syntax.Command, f flow) output {
	switch c := cmd.(type) {
	case nil:
	case *syntax.CallExpr:
		return w.call(c, f)
	case *syntax.BinaryCmd:
		return w.binary(c, f)
	case *syntax.Block:
		return w.list(c.Stmts, f)
	case *syntax.Subshell:
		defer w.subshell()()
		return w.list(c.Stmts, f)
	case *syntax.TimeClause:
		return w.stmt(c.Stmt, f)
	case *syntax.ForClause:
		return w.forLoop(c, f.hidden())
	case *syntax.WhileClause:
		return w.whileLoop(c, f.hidden())
	case *syntax.IfClause:
		w.ifClause(c, f.hidden())
	case *syntax.CaseClause:
		w.caseClause(c, f.hidden())
	case *syntax.FuncDecl:
		if w.ownScope(); c.Name != nil {
			w.funcs[c.Name.Value] = c.Body
		} else {
			w.stmt(c.Body, f.hidden()) // Zsh runs an anonymous function at once
		}
	case *syntax.DeclClause:
		for _, a := range c.Args {
			if w.assign(a, f); a.Name != nil && c.Variant.Value == "export" {
				w.export(a.Name.Value)
			}
		}
	default:
		w.nested(c, f)
	}
	return output{unknown: true}
}

// nested visits the statements below a node that has no other meaning for the analysis, such as if and case.
func (w *walker) nested(root syntax.Node, f flow) {
	depth := 0
	syntax.Walk(root, func(n syntax.Node) bool {
		switch n := n.(type) {
		case nil: // Walk has finished a node
			depth--
			return true
		case *syntax.Stmt:
			w.stmt(n, f.hidden())
			return false
		case *syntax.CmdSubst:
			w.substitute(n.Stmts, f)
			return false
		}
		if depth++; depth > MaxCommands { // a chain of elif or of operators nests without brackets
			w.stop(errTooDeep)
		}
		return w.spend(1)
	})
}

func (w *walker) substitute(stmts []*syntax.Stmt, f flow) output {
	defer w.subshell()()
	return w.list(stmts, f.hidden())
}

// binary visits a chain of &&, || or pipes. The tree leans left, and a long chain does not count as nesting.
func (w *walker) binary(last *syntax.BinaryCmd, f flow) (out output) {
	var stmts []*syntax.Stmt
	var flows []flow
	var ors []bool // the statement follows ||
	for b := last; ; {
		right := f
		f.failure = false
		switch {
		case isPipe(b):
			right.failure = right.failure && !w.pipefail
			f.success = f.success && w.pipefail
		case b.Op == syntax.OrStmt:
			right.success, f.success, f.tested = false, f.success && exitsWithFailure(b.Y), true
		default:
			f.tested = true
		}
		stmts, flows, ors = append(stmts, b.Y), append(flows, right), append(ors, b.Op == syntax.OrStmt)
		left, ok := b.X.Cmd.(*syntax.BinaryCmd)
		if !ok || isPipe(left) != isPipe(last) || b.X.Negated || len(b.X.Redirs) > 0 {
			stmts, flows, ors = append(stmts, b.X), append(flows, f), append(ors, false)
			break
		}
		b = left
	}
	if !isPipe(last) {
		return w.andOr(stmts, flows, ors)
	}
	out = f.stdin
	for i, s := range slices.Backward(stmts) {
		end := w.subshell()
		flows[i].stdin = out
		out = w.stmt(s, flows[i])
		end()
	}
	return out
}

// exitsWithFailure reports whether s is exit with a status other than 0.
func exitsWithFailure(s *syntax.Stmt) bool {
	c, ok := s.Cmd.(*syntax.CallExpr)
	return ok && len(c.Args) == 2 && c.Args[0].Lit() == "exit" && isFailure(c.Args[1].Lit())
}

func isFailure(status string) bool {
	return status != "" && len(status) < 3 && status[0] != '0' && strings.Trim(status, "0123456789") == ""
}

// forLoop visits the body once for each word of the list.
func (w *walker) forLoop(c *syntax.ForClause, f flow) (out output) {
	defer w.join(w.saveVars()) // the list may be empty
	iter, ok := c.Loop.(*syntax.WordIter)
	if !ok {
		f.repeats = true
		w.nested(c, f)
		return output{unknown: true}
	}
	var items []word
	w.eachValue(f, func(f flow) output {
		items = append(items, w.words(iter.Items, f)...)
		return output{}
	})
	if !iter.InPos.IsValid() {
		items = w.params
	}
	if len(items) == 0 {
		items = []word{{text: "$" + iter.Name.Value, unknown: true}}
	}
	f.repeats, f.choices = true, nil
	for _, item := range items {
		w.setVar(iter.Name.Value, item)
		out.parts = append(out.parts, w.list(c.Do, f).parts...)
	}
	out.unknown = true
	return out
}

func (w *walker) redirect(r *syntax.Redirect, f *flow) {
	switch r.Op {
	case syntax.Hdoc, syntax.DashHdoc:
		f.stdin = w.hereDocument(r, *f)
		return
	case syntax.WordHdoc:
		f.stdin = textOutput(w.single(r.Word, *f))
		return
	}
	for _, target := range w.words([]*syntax.Word{r.Word}, *f) {
		switch {
		case r.Op == syntax.RdrIn && target.content != nil:
			f.stdin = *target.content
		case r.Op == syntax.RdrIn:
			f.stdin = w.fileContent(target)
		case r.Op == syntax.DplIn, r.Op == syntax.DplOut && strings.Trim(target.text, "0123456789-") == "", f.remote:
		case w.spend(len(w.dir)):
			w.script.redirects = append(w.script.redirects, target.write(w.dir, r.Op.String()+" "+target.text))
		}
	}
}

func (w *walker) assign(a *syntax.Assign, f flow) {
	if a.Name == nil || a.Naked || a.Index != nil {
		w.nested(a, f)
		return
	}
	name := a.Name.Value
	if a.Array != nil {
		var list []word
		if a.Append {
			list = slices.Clone(w.variable(name, f))
		}
		for _, e := range a.Array.Elems {
			list = append(list, w.words([]*syntax.Word{e.Value}, f)...)
		}
		w.spend(wordCost * len(list))
		w.setVar(name, list...)
		return
	}
	value := w.single(a.Value, f)
	if a.Append && w.vars[name] != nil {
		if old := joinWords(w.variable(name, f)); w.spend(len(old.text)) {
			value.text, value.unknown = old.text+value.text, old.unknown || value.unknown
		}
	}
	w.setVar(name, value)
}

func (w *walker) call(c *syntax.CallExpr, f flow) output {
	if len(c.Args) == 0 {
		for _, a := range c.Assigns {
			w.assign(a, f)
		}
		return output{}
	}
	words := w.words(c.Args, f)
	var env []string
	for _, name := range w.exported {
		if value := joinWords(w.variable(name, f)).text; w.spend(len(value)) {
			env = append(env, name+"="+value)
		}
	}
	for _, a := range c.Assigns {
		if a.Name != nil {
			env = append(env, a.Name.Value+"="+w.single(a.Value, f).text)
		}
	}
	if len(words) == 0 {
		return output{}
	}
	f.choices = nil // the statements of a function or a nested shell are repeated one by one
	name := words[0].text
	body := w.funcs[name]
	if body == nil {
		return w.run(words, env, f)
	}
	if slices.Contains(w.calling, name) {
		return output{unknown: true}
	}
	defer w.join(w.saveVars()) // the function may return early, or declare local variables
	params := w.params
	w.params, w.calling = words[1:], append(w.calling, name)
	defer func() { w.params, w.calling = params, w.calling[:len(w.calling)-1] }()
	return w.stmt(body, f)
}

// run records a command, and visits the commands that it runs in turn.
func (w *walker) run(words []word, env []string, f flow) output {
	if len(words) == 0 || !w.spend(size(words)+wordCost*len(env)) || !w.enter() {
		return output{unknown: true}
	}
	defer w.leave()
	f.success = f.success && !w.mayExit
	c := &command{flow: f, name: programName(words[0]), path: words[0].text, args: words[1:], env: env, dir: w.dir}
	w.script.commands = append(w.script.commands, c)
	if w.spend(f.stdin.size()); w.builtin(c) {
		c.wraps = true
		return output{}
	}
	if out, ok := w.unwrap(c); ok {
		return out
	}
	return w.outputOf(c)
}
