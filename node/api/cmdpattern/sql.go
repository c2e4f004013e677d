package cmdpattern

import (
	"strings"
	"unicode"
)

func isWordRune(r rune) bool { return r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r) }

// Statements splits the input of a database client into statements, each a list of words. It omits comments and
// punctuation, and replaces quoted text with the word _. Dialects disagree on whether a backslash escapes a quote,
// so text with a backslash is read both ways.
func Statements(text string) [][]string {
	list := statements(text, false)
	if strings.Contains(text, `\`) {
		list = append(list, statements(text, true)...)
	}
	return list
}

func statements(text string, escapes bool) (list [][]string) {
	var words []string
	end := func() {
		if len(words) > 0 {
			list, words = append(list, words), nil
		}
	}
	for text != "" {
		n := strings.IndexFunc(text, func(r rune) bool { return !isWordRune(r) })
		if n < 0 {
			n = len(text)
		}
		switch c := text[0]; {
		case n > 0:
			word := strings.ToLower(text[:n])
			if text = text[n:]; word == "begin" || word == "then" || word == "loop" || word == "go" {
				end() // a statement of a procedural block or of the next batch follows
			} else {
				words = append(words, word)
			}
		case strings.HasPrefix(text, "--"), len(words) == 0 && (c == '\\' || c == '.' || c == '#'): // also client commands
			_, text, _ = strings.Cut(text, "\n")
		case strings.HasPrefix(text, "/*"):
			_, text, _ = strings.Cut(text[2:], "*/")
		case c == '\'' || c == '"' || c == '`':
			for n = 1; n < len(text) && text[n] != c; n++ {
				if escapes && text[n] == '\\' {
					n++
				}
			}
			words, text = append(words, "_"), text[min(n+1, len(text)):]
		case c == ';':
			end()
			text = text[1:]
		default:
			text = text[1:]
		}
	}
	end()
	return list
}
