package shell

import (
	"slices"

	"mvdan.cc/sh/v3/syntax"
)

// MaxValues limits the values that are followed for one variable. An unknown value replaces the others.
const MaxValues = 32

// binding holds the values that a variable may have, the latest assignment first. It is immutable.
type binding struct{ values [][]word } // an array has several words

// variables maps names to their bindings.
type variables map[string]*binding

func (w *walker) setVar(name string, value ...word) {
	w.ownScope()
	w.vars[name] = &binding{[][]word{value}}
}

func (w *walker) export(name string) {
	if w.spend(len(w.exported)) && !slices.Contains(w.exported, name) {
		w.exported = append(slices.Clip(w.exported), name)
	}
}

// saveVars returns the current variables. Later assignments change a copy.
func (w *walker) saveVars() variables {
	w.shared = true
	return w.vars
}

// join adds the values that the variables have on other paths through the line.
func (w *walker) join(paths ...variables) {
	for _, other := range paths {
		if !w.spend(len(w.vars) + len(other)) {
			return
		}
		for _, names := range []variables{w.saveVars(), other} {
			for name := range names {
				if w.vars[name] != other[name] {
					w.addValues(name, w.valuesIn(other, name))
				}
			}
		}
	}
}

func (w *walker) addValues(name string, more [][]word) {
	old := w.valuesIn(w.vars, name)
	values := slices.Clip(old)
	for _, v := range more {
		same := func(have []word) bool {
			return slices.EqualFunc(have, v, func(a, b word) bool { return a.text == b.text && a.unknown == b.unknown && a.tree == b.tree })
		}
		if w.spend(size(v)) && !slices.ContainsFunc(values, same) {
			values = append(values, v)
		}
	}
	if len(values) == len(old) {
		return
	}
	if len(values) > MaxValues {
		values = append(values[:MaxValues-1:MaxValues-1], []word{{text: "$" + name, unknown: true}})
	}
	w.ownScope()
	w.vars[name] = &binding{values}
}

func (w *walker) valuesIn(vars variables, name string) [][]word {
	if b := vars[name]; b != nil {
		return b.values
	}
	return [][]word{w.inherited(name)}
}

// variable returns the value of a variable in the current pass.
func (w *walker) variable(name string, f flow) []word {
	values := w.valuesIn(w.vars, name)
	return values[f.choices.pick(name, len(values))]
}

// choices enumerates the combinations of values for the variables that a statement reads.
type choices struct {
	list   []choice
	passes int
}

type choice struct {
	name         string
	index, count int
}

// variant identifies the commands that the passes over one statement record in the same position.
type variant struct {
	of    *choices // nil if there was one pass
	index int
}

// pick returns which of n values applies in this pass. Without choices, it is the first.
func (c *choices) pick(name string, n int) int {
	if c == nil || n == 1 {
		return 0
	}
	for i := range c.list {
		if x := &c.list[i]; x.name == name {
			x.count = max(x.count, n)
			return x.index % n
		}
	}
	c.list = append(c.list, choice{name: name, count: n})
	return 0
}

// next advances to the next combination, and reports whether there is one.
func (c *choices) next() bool {
	for i := len(c.list) - 1; i >= 0; i-- {
		if c.list[i].index++; c.list[i].index < c.list[i].count {
			c.list = c.list[:i+1]
			return true
		}
	}
	return false
}

// eachValue calls visit once for each combination of the values that it reads. The first pass decides the directory.
func (w *walker) eachValue(f flow, visit func(flow) output) output {
	if f.choices != nil { // a pipeline or a substitution is repeated as a whole
		return visit(f)
	}
	f.choices = &choices{passes: 1}
	w.saveVars()
	before, start := w.scope, len(w.script.commands)
	out := visit(f)
	for more := len(f.choices.list) > 0; more; f.choices.passes++ {
		for i, c := range w.script.commands[start:] {
			c.success = c.success && c.variant.of == nil
			c.variant = variant{f.choices, i}
		}
		if !f.choices.next() || !w.enter() {
			break
		}
		w.leave()
		after := w.scope
		w.scope, start = before, len(w.script.commands)
		next := visit(f)
		other := w.vars
		w.scope = after
		w.join(other)
		out.parts, out.files, out.unknown = append(slices.Clip(out.parts), next.parts...), append(slices.Clip(out.files), next.files...), true
		w.spend(len(out.parts) + len(out.files))
	}
	return out
}

// andOr visits a chain of && and ||, whose statements are in reverse order. ors marks those that follow ||.
func (w *walker) andOr(stmts []*syntax.Stmt, flows []flow, ors []bool) output {
	var skipped []variables // where the chain may have left out the following statements
	var outs []output       // the possible outputs, the last statement's first
	conditional := false
	for i, s := range slices.Backward(stmts) {
		if ors[i] {
			w.join(skipped...)
			skipped = []variables{w.saveVars()}
		}
		if out := w.stmt(s, flows[i]); i == 0 || len(out.parts)+len(out.files) > 0 {
			outs = append(outs, out)
		}
		if ors[i] || i == 0 {
			w.join(skipped...)
			skipped = nil
		}
		skipped = append(skipped, w.saveVars())
		c, _ := s.Cmd.(*syntax.CallExpr)
		conditional = conditional || i > 0 && (c == nil || len(c.Args) == 0 || c.Args[0].Lit() != "cd") // $(cd x && pwd) has one value
	}
	slices.Reverse(outs)
	if conditional && len(outs[0].parts) > 0 && !ors[0] {
		outs = append(outs, output{unknown: true})
	}
	return outs[flows[0].choices.pick(stmts[0].Pos().String(), min(len(outs), MaxValues))]
}

// ifClause visits each branch with the variables that its condition leaves.
func (w *walker) ifClause(c *syntax.IfClause, f flow) {
	var ends []variables
	for ; c != nil && !w.stopped; c = c.Else {
		w.list(c.Cond, f)
		before := w.saveVars()
		if w.list(c.Then, f); c.ThenPos.IsValid() { // not else, which runs if no other branch does
			ends = append(ends, w.saveVars())
			w.vars = before
		}
	}
	w.joinBranches(ends)
}

func (w *walker) caseClause(c *syntax.CaseClause, f flow) {
	w.single(c.Word, f)
	var ends []variables
	before := w.saveVars()
	for _, item := range c.Items {
		w.words(item.Patterns, f)
		w.list(item.Stmts, f)
		ends = append(ends, w.saveVars())
		if w.vars = before; item.Op != syntax.Break { // it falls through
			w.join(ends[len(ends)-1])
		}
	}
	w.joinBranches(ends)
}

// joinBranches is like join, but puts the values of the first branch first.
func (w *walker) joinBranches(ends []variables) {
	ends = append(ends, w.saveVars())
	w.vars = ends[0]
	w.join(ends[1:]...)
}

// whileLoop visits the body a second time if the first pass reassigns a variable.
func (w *walker) whileLoop(c *syntax.WhileClause, f flow) output {
	f.repeats = true
	w.list(c.Cond, f)
	before := w.saveVars()
	out := w.list(c.Do, f)
	for name, b := range before {
		if w.vars[name] != b {
			w.join(before)
			w.list(c.Do, f)
			break
		}
	}
	w.join(before)
	return out
}
