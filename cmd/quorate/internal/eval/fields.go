package eval

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/taskfile"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// expectNames lists the usual names of the expected value. Such a field is never sent to an agent by default.
var expectNames = strings.Fields("expect expected expected_output expected_answer expected_result answer answers correct_answer ideal target label " +
	"reference reference_answer ground_truth gold output solution")

// inputNames lists the usual names of an input. By default, no other field is sent to an agent.
var inputNames = strings.Fields("input inputs question q prompt query text problem instruction messages content " +
	"context contexts passage document article sentence premise hypothesis choices options endings")

// numberedInput matches the name of one choice or sentence among several.
var numberedInput = regexp.MustCompile(`^(?i)(choice|option|ending|sentence|question)[ _-]?[a-j\d]$`)

// isInputField reports whether a field of o has a usual name for an input. Columns A, B and so on are choices.
func isInputField(o object, name string) bool {
	isLetter := len(name) == 1 && strings.Contains("ABCDEFGHIJ", strings.ToUpper(name))
	return isNamed(name, inputNames) || numberedInput.MatchString(name) || isLetter && o.has("A", "a") && o.has("B", "b")
}

var nameSeparators = strings.NewReplacer(" ", "", "_", "", "-", "")

// sameName reports whether two field names differ at most in case and word separators.
func sameName(a, b string) bool {
	return strings.EqualFold(nameSeparators.Replace(a), nameSeparators.Replace(b))
}

func isNamed(name string, names []string) bool {
	return slices.ContainsFunc(names, func(x string) bool { return sameName(name, x) })
}

func (r *reader) isKnownColumn(name string) bool {
	return name != "" && (isNamed(name, expectNames) || isNamed(name, inputNames) || isNamed(name, r.InputFields) ||
		sameName(name, r.ExpectField) || isExpectedColumn(name))
}

// expectedFields returns the fields that may hold the expected value.
func expectedFields(o object) []string {
	_, hasAction := member(o, "action")
	return slices.DeleteFunc(o.names(), func(name string) bool {
		return !isNamed(name, expectNames) || hasAction && sameName(name, "target")
	})
}

// member returns the name of the field that name refers to.
func member(o object, name string) (string, bool) {
	if o[name] != nil {
		return name, true
	}
	for _, key := range o.names() {
		if name != "" && sameName(key, name) {
			return key, true
		}
	}
	return "", false
}

var pathIndex = regexp.MustCompile(`\[(-?\d+)\]`)

// lookup returns the value at a path such as meta.answers[0]. A negative index counts from the end. The
// path may lead into a string that contains JSON, as a cell of a table does.
func lookup(o object, path string) (v json.RawMessage, found bool) {
	if name, ok := member(o, path); ok {
		return o[name], true
	}
	first, rest, nested := strings.Cut(pathIndex.ReplaceAllString(path, ".$1"), ".")
	if name, ok := member(o, first); ok && nested {
		return descend(o[name], rest)
	}
	return nil, false
}

// descend is like lookup, but starts at any value.
func descend(v json.RawMessage, path string) (json.RawMessage, bool) {
	v = structured(v)
	list, ok := listOf(v)
	if !ok {
		return lookup(objectOf(v), path)
	}
	first, rest, nested := strings.Cut(strings.TrimPrefix(pathIndex.ReplaceAllString(path, ".$1"), "."), ".")
	i, err := strconv.Atoi(first)
	if i < 0 {
		i += len(list)
	}
	switch {
	case err != nil || i < 0 || i >= len(list):
		return nil, false
	case nested:
		return descend(list[i], rest)
	}
	return list[i], true
}

// taskCase is a case in Quorate's own format.
type taskCase struct {
	api.TaskSpec
	Expect    json.RawMessage `json:"expect"`
	Scorer    string          `json:"scorer"`
	Tolerance json.RawMessage `json:"tolerance"`
}

// taskFields is the set of the JSON fields of a taskCase.
var taskFields = func() map[string]bool {
	set := map[string]bool{}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[taskCase]()) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
			set[name] = true
		}
	}
	return set
}()

// isTask reports whether a record is in Quorate's own format.
func isTask(x *record) bool {
	if x.raw == nil {
		return false
	}
	foreign := slices.ContainsFunc(x.fields.names(), func(name string) bool { return !taskFields[strings.ToLower(name)] })
	if x.fields.has("action") {
		return x.fields.has("expect") || len(expectedFields(x.fields)) == 0
	}
	return x.fields.has("expect") && !foreign
}

// plainCase adds the case of a record that is not from promptfoo.
func (r *reader) plainCase(x *record, mapped bool) error {
	var t taskCase
	var anyOf bool
	if mapped || !isTask(x) {
		var err error
		if anyOf, err = r.mapFields(x, &t); err != nil {
			return err
		}
	} else if e := text.Decode(x.raw, &t); e != nil {
		return taskfile.PlainError(e)
	} else if t.IdempotencyKey != "" {
		return errors.New("remove idempotency_key, which would prevent repeated runs")
	} else {
		r.note("input: the task as written; expected value: expect")
	}
	c := Case{Source: x.source, Task: t.TaskSpec, Expect: t.Expect}
	k := check{Type: r.scorerOf(x, &t), Values: []json.RawMessage{t.Expect}, Weight: 1}
	switch {
	case k.Type == "":
		return r.add(c)
	case !slices.Contains(scorers, k.Type):
		return unknownScorer(k.Type)
	case t.Expect == nil && k.Type != scoreJudge:
		return fmt.Errorf("expect is missing; set it to the correct result, or name its field with --expect-field (the fields are %s)", strings.Join(x.fields.names(), ", "))
	case t.Expect == nil:
		return errors.New("the judge needs an expected value or --rubric")
	case k.Type == scoreNumeric:
		k.Tolerance, k.ambiguousComma = cmp.Or(textOf(t.Tolerance), r.Tolerance), x.semicolon
		r.used["tolerance"] = true
	case textOf(t.Tolerance) != "":
		return fmt.Errorf("tolerance does not apply to the scorer %s", k.Type)
	}
	if list, ok := listOf(structured(t.Expect)); ok && anyOf {
		k.Values = list
	} else if list, ok := listOf(t.Expect); ok && k.Type != scoreExact && k.Type != scoreJudge {
		k.Values = list
	}
	if r.IgnoreCase && slices.Contains([]string{scoreExact, scorePrefix, scoreContains, scoreRegex}, k.Type) {
		k.IgnoreCase, r.used["ignore-case"] = true, true
	}
	r.note("scorer: %s", k.Type)
	c.checks = []check{k}
	return r.add(c)
}

// scorerOf returns the scorer that compares a result with the expected value, or "" if the flags replace it.
func (r *reader) scorerOf(x *record, t *taskCase) string {
	switch {
	case t.Scorer != "":
		return t.Scorer
	case r.Scorer == scoreSchema && len(r.Schema) > 0, r.Scorer == scoreCEL && r.Expression != "", r.Scorer == scoreJudge && r.Rubric != "":
		r.used["scorer"] = true
		return ""
	case r.Scorer != "":
		r.used["scorer"] = true
		return r.Scorer
	case r.Tolerance != "" || textOf(t.Tolerance) != "":
		return scoreNumeric
	case r.Expression != "" || r.Rubric != "" || len(r.Schema) > 0 && t.Expect == nil:
		return ""
	case r.Judge != "":
		return scoreJudge
	case finalAnswer.MatchString(textOf(t.Expect)):
		return scoreNumeric
	case x.fields.has("ideal") && r.ExpectField == "":
		return scorePrefix
	}
	return scoreExact
}

// mapFields fills t from a record with arbitrary field names. anyOf is true if a list holds alternatives.
func (r *reader) mapFields(x *record, t *taskCase) (anyOf bool, err error) {
	rest := maps.Clone(x.fields)
	take := func(name string) json.RawMessage {
		name, _ = member(rest, name)
		defer delete(rest, name)
		return rest[name]
	}
	path, anyOf := strings.CutSuffix(r.ExpectField, "[]")
	candidates := expectedFields(rest)
	switch {
	case path == "" && len(candidates) > 1 && !rest.has("expect") && !rest.has("ideal"):
		return false, fmt.Errorf("the expected value could be in %s; choose with --expect-field", strings.Join(candidates, " or "))
	case path == "" && len(candidates) > 0:
		path = candidates[max(slices.Index(candidates, "expect"), slices.Index(candidates, "ideal"), 0)]
	}
	if path != "" {
		var found bool
		if t.Expect, found = lookup(x.fields, path); !found {
			return false, noField("--expect-field", path, x)
		} else if strings.TrimSpace(textOf(t.Expect)) == "" || isNull(t.Expect) {
			return false, fmt.Errorf("the expected value in %s is empty", path)
		}
		r.note("expected value: %s", path)
		take(path)
		take(strings.FieldsFunc(path+" ", func(c rune) bool { return c == '.' || c == '[' })[0])
	}
	for _, name := range candidates {
		delete(rest, name)
	}
	if _, ok := member(rest, "action"); ok {
		if _, ok := member(rest, "target"); ok {
			t.Action, t.Target = textOf(take("action")), textOf(take("target"))
		}
	}
	t.Scorer, t.Tolerance = textOf(take("scorer")), take("tolerance")
	t.Input, err = r.inputOf(x, rest)
	if _, isList := listOf(t.Expect); isList && path == "ideal" {
		anyOf = true
	} else if _, isList := listOf(structured(t.Expect)); isList && !anyOf && r.scorerOf(x, t) == scoreExact {
		r.warn("a result must equal the whole list in %s; to accept any element, use --expect-field '%[1]s[]'", path)
	}
	return anyOf, err
}

func noField(flag, path string, x *record) error {
	return fmt.Errorf("%s %s does not exist here; the fields are %s", flag, path, strings.Join(x.fields.names(), ", "))
}

// withhold returns the fields for which omit is false, and remembers the names of the others.
func (r *reader) withhold(fields object, omit func(name string) bool) object {
	sent := object{}
	for name, v := range fields {
		if omit(name) {
			r.withheld[name] = v
		} else {
			sent[name] = v
		}
	}
	return sent
}

// inputOf returns a task's input. rest holds the fields that have no other purpose.
func (r *reader) inputOf(x *record, rest object) (json.RawMessage, error) {
	paths := r.InputFields
	if name, ok := member(rest, "input"); ok && len(paths) == 0 {
		paths = []string{name}
		r.withhold(rest, func(other string) bool { return other != name })
	} else if len(paths) == 0 {
		sent := r.withhold(rest, func(name string) bool { return !isInputField(rest, name) })
		if len(sent) == 0 {
			return nil, fmt.Errorf("no field has a usual name for an input; choose among %s with --input-field", strings.Join(x.fields.names(), ", "))
		}
		r.note("input: an object with %s", strings.Join(sent.names(), ", "))
		return encode(sent), nil
	}
	r.note("input: %s", strings.Join(paths, ", "))
	input := object{}
	for _, mapping := range paths {
		name, path, renamed := strings.Cut(mapping, "=")
		if !renamed {
			name, path = mapping[strings.LastIndexByte(mapping, '.')+1:], mapping
		}
		v, found := lookup(x.fields, path)
		switch {
		case !found:
			return nil, noField("--input-field", path, x)
		case len(paths) == 1 && !renamed && x.raw == nil:
			return structured(v), nil
		case len(paths) == 1 && !renamed:
			return v, nil
		case input[name] != nil:
			return nil, fmt.Errorf("--input-field names %s twice; rename one with NAME=%s", name, path)
		}
		input[name] = v
	}
	return encode(input), nil
}
