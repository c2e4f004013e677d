package eval

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/text"
)

// A set measures nothing if its tasks give the answers away. Searching the whole input for the answer would
// reject multiple-choice and extractive sets too, so each part of a task is tested in two ways:
//
//   - It is scored as if the agent had returned it. No part may reach the minimum score.
//   - It is searched for the answer, unless it is a question, a passage or a list of choices.

// Limits on the parts of a task. Deeper and later values are examined only together with their parent.
const (
	maxPartDepth = 8
	maxPartIndex = 32
)

// part is a value within a task.
type part struct {
	path     string
	value    json.RawMessage
	mayQuote bool // it may contain the answer among other text
}

// CheckLeaks returns an error if an agent could reach minScore by repeating its task or a part of it, or if
// a field contains the answer in most cases. allowed names further fields that may contain it.
func (s *Set) CheckLeaks(minScore float64, allowed []string) error {
	passes, contains := map[string]int{}, map[string]int{}
	var scorer Set // has no result field, because every part is scored
	for i := range s.Cases {
		c := &s.Cases[i]
		task := object{"input": c.Task.Input, "context": c.Task.Context, "description": encode(c.Task.Description)}
		maps.DeleteFunc(task, func(_ string, v json.RawMessage) bool { return textOf(v) == "" })
		answers := c.answers()
		part{value: encode(task)}.walk(allowed, maxPartDepth, func(p part, leaf bool) {
			if ok, _, _ := scorer.score(c, p.value, literalJudge); ok {
				passes[p.path]++
			}
			if leaf && !p.mayQuote && slices.ContainsFunc(answers, func(a string) bool { return containsWord(textOf(p.value), a) }) {
				contains[p.path]++
			}
		})
	}
	if path, n := mostFrequent(passes); float64(n) >= minScore*float64(len(s.Cases))-roundingError {
		return fmt.Errorf("an agent that only repeats %s would pass %d of %d cases; omit the answer with --input-field, "+
			"use a stricter scorer such as --scorer exact, or shuffle the choices", cmp.Or(path, "its task"), n, len(s.Cases))
	}
	if path, n := mostFrequent(contains); 2*n > len(s.Cases) {
		name := pathIndex.ReplaceAllString(path[strings.LastIndexByte(path, '.')+1:], "")
		return fmt.Errorf("%s contains the answer in %d of %d cases; omit it with --input-field or, if the agent's job is "+
			"to find the answer there, add --allow-answer-in %q", path, n, len(s.Cases), name)
	}
	return nil
}

// walk calls visit for p and the parts within it. A leaf is a part without named fields.
func (p part) walk(allowed []string, depth int, visit func(p part, leaf bool)) {
	v := structured(p.value)
	fields := objectOf(v)
	list, _ := listOf(v)
	visit(p, depth == 0 || fields == nil && (len(list) == 0 || list[0][0] != '{'))
	if depth == 0 {
		return
	}
	for name, v := range fields {
		isChoiceLabel := name == "label" && strings.Contains(p.path, ".choices")
		mayQuote := isChoiceLabel || isInputField(fields, name) || isNamed(name, allowed) || p.path == ""
		part{strings.TrimPrefix(p.path+"."+name, "."), v, mayQuote}.walk(allowed, depth-1, visit)
	}
	for i, v := range list[:min(len(list), maxPartIndex)] {
		part{fmt.Sprintf("%s[%d]", p.path, i), v, p.mayQuote}.walk(allowed, depth-1, visit)
	}
}

// answers returns the texts that a case expects in a result.
func (c *Case) answers() (list []string) {
	list = append(list, textOf(c.Expect), strings.Trim(finalAnswer.FindString(textOf(c.Expect)), "# \n"))
	for i := range c.checks {
		if k := &c.checks[i]; !k.Not && k.Type != scoreIsJSON && k.Type != scoreContainsJSON {
			for _, v := range k.Values {
				list = append(list, textOf(v))
			}
		}
	}
	return list
}

// literalJudge stands in for a judge. It accepts only what every judge would: the expected value itself.
func literalJudge(k *check, a *answer) (bool, string, error) {
	return (len(a.expected) > 0 && a.text == textOf(a.expected)) != k.Not, "", nil
}

// isEcho reports whether a result is the task's input, although something else is expected.
func (a *answer) isEcho() bool {
	return len(a.input) > 0 && a.text != textOf(a.expected) && text.Same(embedded(a.value), embedded(a.input))
}

// containsWord reports whether word occurs in s, in any case, and not inside another word or number.
func containsWord(s, word string) bool {
	s, word = strings.ToLower(s), strings.ToLower(strings.TrimSpace(word))
	previous := ' '
	for i, c := range s {
		if word != "" && !(inWord(previous) && inWord(c)) && startsWithWord(s[i:], word) {
			return true
		}
		previous = c
	}
	return false
}

// mostFrequent returns the path with the highest count. It prefers a field to the object that contains it.
func mostFrequent(counts map[string]int) (path string, n int) {
	for _, p := range slices.Sorted(maps.Keys(counts)) {
		if counts[p] >= n {
			path, n = p, counts[p]
		}
	}
	return path, n
}
