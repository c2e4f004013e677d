package cmdpattern

import (
	"slices"
	"strings"
)

// Command is a simple command after the shell has removed its quotes.
type Command struct {
	Program string   // name without directory
	Path    string   // the program as it was written
	Args    []string // an option that is known to take a value is joined to it with =
	Env     []string // NAME=VALUE assignments before the program
	// Statements returns the words of each database statement that the command receives. It may be nil.
	Statements func() [][]string
}

const anyOperands = "..."

type termKind int

const (
	operand termKind = iota
	option
	assignment
)

func kindOf(term string) termKind {
	term, _, _ = strings.Cut(strings.TrimPrefix(term, "!"), "|")
	if len(term) > 1 && term[0] == '-' {
		return option
	}
	if name, _, ok := strings.Cut(term, "="); ok && name != "" && !strings.ContainsFunc(name, func(r rune) bool { return !isWordRune(r) }) {
		return assignment
	}
	return operand
}

func onlyExcludes(term string) bool {
	return term[0] == '!' && strings.Count(term, "|") == strings.Count(term, "|!")
}

// accepts reports whether test holds for an alternative of term, and for none of its exclusions.
func accepts(term string, test func(alternative string) bool) (ok bool) {
	for a := range strings.SplitSeq(term, "|") {
		if excluded, is := strings.CutPrefix(a, "!"); is && test(excluded) {
			return false
		} else if !is && !ok {
			ok = test(a)
		}
	}
	return ok
}

// Matches reports whether the pattern matches c.
func (p Pattern) Matches(c *Command) bool {
	text := strings.TrimSpace(p.Match)
	end := strings.IndexAny(text, " \t\r\n")
	if end < 0 {
		end = len(text)
	}
	if !accepts(text[:end], c.runs) || !matchArgs(strings.Fields(text[end:]), c.Args, c.Env, p.Exempt) {
		return false
	}
	terms := strings.Fields(p.SQL)
	return len(terms) == 0 || c.Statements != nil && slices.ContainsFunc(c.Statements(), func(words []string) bool { return matchArgs(terms, words, nil, false) })
}

func (c *Command) runs(program string) bool {
	if !strings.Contains(program, "/") {
		return wildcard(program, c.Program, true)
	}
	if name, local := strings.CutPrefix(program, "./"); local && !strings.Contains(name, "/") {
		return wildcard(name, c.Program, true)
	}
	return wildcard(program, c.Path, true) || wildcard("*/"+strings.TrimPrefix(program, "./"), "/"+c.Path, true)
}

// matchArgs matches the terms that follow the program. If exact is set, the terms must account for every operand.
func matchArgs(terms, args, env []string, exact bool) bool {
	var ordered []string
	claimed := make([]bool, len(args)) // matched by an option term or an assignment term
	for _, term := range terms {
		absent := onlyExcludes(term)
		if absent {
			term = strings.ReplaceAll(term[1:], "|!", "|")
		}
		var found bool
		switch kind := kindOf(term); {
		case kind == option:
			found = findOption(term, args, claimed, exact && !absent)
		case kind == assignment:
			found = findAssignment(term, args, env, claimed)
		case absent:
			found = slices.ContainsFunc(args, func(arg string) bool { return kindOf(arg) != option && matchOperand(term, arg) })
		default:
			ordered, found = append(ordered, term), true
		}
		if found == absent {
			return false
		}
	}
	return matchOperands(ordered, args, claimed, exact)
}

func matchOperand(term, arg string) bool {
	return accepts(term, func(a string) bool { return wildcard(a, arg, true) })
}

// findOption reports whether args has an option that term matches. If last is set, a later occurrence with another
// value cancels a match.
func findOption(term string, args []string, claimed []bool, last bool) (found bool) {
	for i, arg := range args {
		if arg == "--" {
			break
		}
		if kindOf(arg) != option {
			continue
		}
		name, value, joined := strings.Cut(arg, "=")
		named := false
		matched := accepts(term, func(a string) bool {
			wantName, wantValue, hasValue := strings.Cut(a, "=")
			if !wildcard(wantName, name, false) && !inCluster(wantName, name) {
				return false
			}
			named = true
			if !hasValue {
				return value != "false"
			}
			if joined {
				return wildcard(wantValue, value, true)
			}
			if i+1 == len(args) || !wildcard(wantValue, args[i+1], true) {
				return false
			}
			claimed[i+1] = true
			return true
		})
		found = matched || found && !(last && named)
	}
	return found
}

// inCluster reports whether a one-letter option is part of a group such as -uf.
func inCluster(want, name string) bool {
	return len(want) == 2 && want[1] != '-' && !strings.Contains(name[1:], "-") && strings.Contains(name[1:], want[1:])
}

// findAssignment reports whether the last assignment to a variable that term names matches it.
func findAssignment(term string, args, env []string, claimed []bool) (found bool) {
	for i, arg := range slices.Concat(env, args) {
		name, _, ok := strings.Cut(arg, "=")
		if !ok || !strings.Contains("|"+term, "|"+name+"=") {
			continue
		}
		if found = matchOperand(term, arg); found && i >= len(env) {
			claimed[i-len(env)] = true
		}
	}
	return found
}

// matchOperands runs the terms as a nondeterministic automaton, so its cost is terms times arguments.
func matchOperands(terms, args []string, claimed []bool, exact bool) bool {
	if len(terms) > MaxTerms {
		return false
	}
	skipEllipses := func(states uint64) uint64 {
		for t, term := range terms {
			if states&(1<<t) != 0 && term == anyOperands {
				states |= 2 << t
			}
		}
		return states
	}
	done := uint64(1) << len(terms)
	states, mayBeValue := skipEllipses(1), false // bit t is set if the first t terms have matched
	for i, arg := range args {
		if states == 0 || !exact && states&done != 0 {
			break
		}
		if isOption := kindOf(arg) == option; isOption || claimed[i] {
			mayBeValue = isOption && !exact && arg != "--" && !strings.Contains(arg, "=")
			continue
		}
		var next uint64
		if mayBeValue {
			next = states
		}
		for t, term := range terms {
			switch {
			case states&(1<<t) == 0:
			case term == anyOperands:
				next |= 1 << t
			case matchOperand(term, arg):
				next |= 2 << t
			}
		}
		states, mayBeValue = skipEllipses(next), false
	}
	return states&done != 0
}

// wildcard reports whether s matches pattern, in which * stands for any characters. If fold is set, it ignores the
// case of ASCII letters.
func wildcard(pattern, s string, fold bool) bool {
	p, i, star, resume := 0, 0, -1, 0
	for i < len(s) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, resume = p, i
			p++
		case p < len(pattern) && (pattern[p] == s[i] || fold && pattern[p]^s[i] == 0x20 && s[i]|0x20 >= 'a' && s[i]|0x20 <= 'z'):
			p, i = p+1, i+1
		case star >= 0:
			resume++
			p, i = star+1, resume
		default:
			return false
		}
	}
	return strings.TrimLeft(pattern[p:], "*") == ""
}
