package shell

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// wordCost is the number of bytes that a word counts against MaxExpandedBytes in addition to its text.
const wordCost = 128

// word is an argument after expansion.
type word struct {
	text    string
	unknown bool     // a part of text stands for a value that is known only at run time
	glob    bool     // text has unquoted wildcards
	tree    bool     // it stands for the files below the directory text, as listed by find or grep -l
	names   []string // with tree: only files whose name matches one of these patterns
	content *output  // the output of a process substitution
}

func size(words []word) (n int) {
	for _, w := range words {
		n += len(w.text) + wordCost
	}
	return n
}

func texts(words []word) []string {
	list := make([]string, len(words))
	for i, w := range words {
		list[i] = w.text
	}
	return list
}

func joinWords(words []word) word {
	if len(words) == 1 {
		return words[0]
	}
	return word{text: strings.Join(texts(words), " "), unknown: slices.ContainsFunc(words, func(w word) bool { return w.unknown })}
}

// words expands words as the arguments of a command.
func (w *walker) words(list []*syntax.Word, f flow) (out []word) {
	for _, x := range list {
		if x == nil || w.stopped {
			continue
		}
		if fields, ok := w.fields(x, f); ok {
			w.spend(size(fields))
			out = append(out, fields...)
			continue
		}
		one := w.single(x, f)
		if !slices.ContainsFunc(x.Parts, hasBrace) {
			out = append(out, one)
			continue
		}
		for _, one.text = range w.braces(one.text) {
			out = append(out, one)
		}
	}
	return out
}

func hasBrace(p syntax.WordPart) bool {
	lit, ok := p.(*syntax.Lit)
	return ok && strings.Contains(lit.Value, "{")
}

// braces expands lists such as {a,b}. It leaves sequences such as {1..9} as they are.
func (w *walker) braces(text string) (list []string) {
	for queue := []string{text}; len(queue) > 0 && w.spend(len(queue[0])+wordCost); queue = queue[1:] {
		head, tail, closed := strings.Cut(queue[0], "}")
		open := strings.LastIndex(head, "{")
		if !closed || open < 0 || !strings.Contains(head[open:], ",") {
			list = append(list, queue[0])
			continue
		}
		for item := range strings.SplitSeq(head[open+1:], ",") {
			if w.spend(len(queue[0])) {
				queue = append(queue, head[:open]+item+tail)
			}
		}
	}
	return list
}

// fields expands a word that consists of one expansion, which may yield any number of arguments.
func (w *walker) fields(x *syntax.Word, f flow) (out []word, ok bool) {
	if len(x.Parts) != 1 {
		return nil, false
	}
	var values []word
	switch p := x.Parts[0].(type) {
	case *syntax.DblQuoted:
		if len(p.Parts) != 1 {
			return nil, false
		}
		if param, ok := p.Parts[0].(*syntax.ParamExp); ok {
			return w.parameter(param, f), true
		}
		return nil, false
	case *syntax.ParamExp:
		values = w.parameter(p, f)
	case *syntax.CmdSubst:
		values = w.substitute(p.Stmts, f).words()
	default:
		return nil, false
	}
	for _, v := range values {
		if v.tree {
			out = append(out, v)
			continue
		}
		for _, text := range strings.Fields(v.text) {
			out = append(out, word{text: text, unknown: v.unknown && strings.Contains(text, "$"), glob: strings.ContainsAny(text, "*?[")})
		}
	}
	return out, true
}

// single expands a word without splitting it.
func (w *walker) single(x *syntax.Word, f flow) word {
	if x == nil {
		return word{}
	}
	out := w.parts(x.Parts, "", f)
	if len(x.Parts) > 0 {
		if lit, ok := x.Parts[0].(*syntax.Lit); ok && (lit.Value == "~" || strings.HasPrefix(lit.Value, "~/")) && out.text != "" {
			home := joinWords(w.variable("HOME", f))
			out.text, out.unknown = home.text+out.text[1:], out.unknown || home.unknown
		}
	}
	return out
}

// parts concatenates the parts of a word. A backslash escapes the characters in special, or all if that is empty.
func (w *walker) parts(parts []syntax.WordPart, special string, f flow) (out word) {
	var text strings.Builder
	for _, part := range parts {
		var v word
		switch p := part.(type) {
		case *syntax.Lit:
			v = word{text: unescape(p.Value, special), glob: special == "" && strings.ContainsAny(p.Value, "*?[")}
		case *syntax.SglQuoted:
			if v.text = p.Value; p.Dollar {
				v.text = controlEscapes.Replace(p.Value)
			}
		case *syntax.DblQuoted:
			v = w.parts(p.Parts, "$`\"\\\n", f)
		case *syntax.ParamExp:
			v = joinWords(w.parameter(p, f))
		case *syntax.CmdSubst:
			v = joinWords(w.substitute(p.Stmts, f).words())
		case *syntax.ProcSubst:
			content := w.substitute(p.Stmts, f)
			v = word{text: "/dev/fd/63", content: &content}
		default:
			w.nested(p, f)
			v = word{text: "$_", unknown: true}
		}
		if !w.spend(len(v.text) + 1) {
			return word{text: "$_", unknown: true}
		}
		if len(parts) == 1 {
			return v
		}
		text.WriteString(v.text)
		out.unknown, out.glob = out.unknown || v.unknown || v.tree, out.glob || v.glob
	}
	out.text = text.String()
	return out
}

var controlEscapes = strings.NewReplacer(`\n`, "\n", `\t`, "\t", `\'`, "'", `\"`, `"`, `\\`, `\`)

func unescape(s, special string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+1 < len(s) && (special == "" || strings.IndexByte(special, s[i+1]) >= 0) {
			if i++; s[i] == '\n' {
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}

func (w *walker) hereDocument(r *syntax.Redirect, f flow) output {
	if r.Hdoc == nil {
		return output{}
	}
	if delimiter := r.Word.Lit(); delimiter == "" || strings.Contains(delimiter, `\`) { // quoted, so nothing is expanded
		return textOutput(word{text: r.Hdoc.Lit()})
	}
	return textOutput(w.parts(r.Hdoc.Parts, "$`\\\n", f))
}

func (w *walker) parameter(p *syntax.ParamExp, f flow) []word {
	if p.Param != nil && !p.Excl && !p.Length && p.Slice == nil && p.Repl == nil {
		value := w.variable(p.Param.Value, f)
		index, _ := p.Index.(*syntax.Word)
		switch {
		case p.Exp == nil && (p.Index == nil || index != nil && (index.Lit() == "@" || index.Lit() == "*")):
			return value
		case p.Exp != nil && p.Index == nil && has(":- - := = :? ?", p.Exp.Op.String()):
			fallback := w.single(p.Exp.Word, f)
			v, op := joinWords(value), p.Exp.Op.String()
			if fallback.text == "" || strings.HasSuffix(op, "?") {
				return value
			}
			if v.text == "" && op[0] == ':' || (v.unknown || v.text == "") && f.choices.pick(p.Param.Value+"-", 2) == 0 {
				return []word{fallback}
			}
			return value
		}
	}
	w.nested(p, f)
	return []word{{text: "$_", unknown: true}}
}

// inherited returns the value of a variable that the line has not set. Of the environment it trusts only the
// directories that the hook and the agent's shell have in common.
func (w *walker) inherited(name string) []word {
	n, _ := strconv.Atoi(name)
	switch {
	case name == "@" || name == "*":
		return w.params
	case n >= 1 && n <= len(w.params):
		return w.params[n-1 : n]
	case name == "PWD":
		return []word{{text: w.dir}}
	case has("HOME TMPDIR CLAUDE_PROJECT_DIR GEMINI_PROJECT_DIR", name) && filepath.IsAbs(os.Getenv(name)):
		return []word{{text: os.Getenv(name)}}
	}
	return []word{{text: "$" + name, unknown: true}}
}
