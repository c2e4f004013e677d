package shell

import (
	"regexp"
	"strings"
	"sync"
)

// literal matches a string literal of Python, JavaScript, Ruby or PHP.
const literal = `"[^"]*"|'[^']*'|` + "`[^`]*`"

// Calls in inline code whose first argument is a literal. They are compiled only for a line with such code.
var (
	embeddedCommand = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\b(system|popen|Popen|execSync|exec|run|call|check_call|check_output|execute|executescript|query)\s*\(\s*f?(\[[^\]]*\]|` + literal + `)`)
	})
	embeddedWrite = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\bopen\(\s*(` + literal + `)\s*,\s*(?:mode=)?["'](?:[wa]|r\+)|\bPath\((` + literal + `)\)\.(?:write_|unlink)|` +
			`\b(?:writeFile|appendFile|unlink|os\.remove|File\.write|file_put_contents)(?:Sync)?\(\s*(` + literal + `)`)
	})
)

// inlineCode visits the shell lines, database statements and file names that code passes as literals.
func (w *walker) inlineCode(code string, f flow) {
	f = f.hidden()
	f.stdin = output{}
	for _, m := range embeddedCommand().FindAllStringSubmatch(code, MaxCommands+1) {
		text := m[2][1 : len(m[2])-1]
		if m[2][0] == '[' {
			text = strings.ReplaceAll(text, ",", " ")
		}
		if has("exec execute executescript query run", m[1]) && m[2][0] != '[' {
			w.run([]word{{text: inlineSQL}, {text: text}}, nil, f)
		}
		if file, err := parse(text); err == nil && !has("execute executescript query", m[1]) {
			w.substitute(file.Stmts, f)
		}
	}
	for _, m := range embeddedWrite().FindAllStringSubmatch(code, MaxCommands+1) {
		if name := m[1] + m[2] + m[3]; !f.remote && w.spend(len(w.dir)) {
			w.script.redirects = append(w.script.redirects, word{text: name[1 : len(name)-1]}.write(w.dir, f.parent.String()))
		}
	}
}
