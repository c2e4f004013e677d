package shell

import (
	"cmp"
	"regexp"
	"strings"
	"sync"
)

// String literals and variables of Python, JavaScript, Ruby and PHP.
const (
	literal = `"[^"]*"|'[^']*'|` + "`[^`]*`"
	operand = literal + `|\w+`
)

// These expressions are compiled only for a line that has inline code.
var (
	embeddedCommand = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\b(system|popen|Popen|execSync|exec|subprocess\.\w+|check_call|check_output|run|execute|executescript|query)\s*\(\s*f?(\[[^\]]*\]|` + literal + `)`)
	})
	// The first two groups are an assignment, and the others are a file that is written.
	embeddedWrite = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\b(\w+)\s*=\s*(?:(?:pathlib\.)?Path\()?(` + literal + `)\)?[ \t]*(?:[;\r\n]|$)|` +
			`\bopen\(\s*(` + operand + `)\s*,\s*(?:mode=)?["'](?:[wa]|r\+)|\b(?:Path\((` + operand + `)\)|(\w+))\.(?:write_text|write_bytes|unlink\(\))|` +
			`\b(?:writeFile|appendFile|unlink|os\.remove|File\.write|file_put_contents)(?:Sync)?\(\s*(` + operand + `)\s*[,)]`)
	})
)

// inlineCode visits the shell lines, database statements and file names that code passes as literals.
func (w *walker) inlineCode(code string, f flow) {
	f = f.hidden()
	f.stdin = output{}
	for _, m := range embeddedCommand().FindAllStringSubmatch(code, MaxCommands+1) {
		text, isList := m[2][1:len(m[2])-1], m[2][0] == '['
		if isList {
			text = strings.NewReplacer(",", " ", "\n", " ").Replace(text)
		}
		if has("exec execute executescript query run", m[1]) && !isList {
			w.run([]word{{text: inlineSQL}, {text: text}}, nil, f)
		}
		if file, err := parse(text); err == nil && (isList || !has("execute executescript query run", m[1])) {
			w.substitute(file.Stmts, f)
		}
	}
	if f.remote {
		return
	}
	vars, by := map[string]string{}, f.parent.String()
	for _, m := range embeddedWrite().FindAllStringSubmatch(code, -1) {
		vars[m[1]] = m[2]
		name := m[3] + m[4] + m[5] + m[6]
		if name == "" {
			continue
		}
		if name = cmp.Or(vars[name], name); strings.ContainsAny(name[:1], "\"'`") && w.spend(len(w.dir)+len(name)) {
			w.script.redirects = append(w.script.redirects, word{text: name[1 : len(name)-1]}.write(w.dir, by))
		}
	}
}
