package eval

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The keys of promptfoo files that are read, or that cannot change a verdict. All others are rejected.
var (
	configKeys = strings.Fields("tests defaultTest prompts assertionTemplates providers targets description tags metadata env outputPath sharing " +
		"writeLatestResults evaluateOptions commandLineOptions derivedMetrics tracing $schema")
	testKeys = strings.Fields("vars assert threshold options description metadata")
	// The option provider selects the model that grades, which --judge replaces.
	optionKeys = strings.Fields("prefix suffix disableVarExpansion disableDefaultAsserts provider")
)

// suite holds the settings that a promptfoo configuration gives to its tests.
type suite struct {
	dir       string // references start here, also in included tests
	defaults  object
	templates object // assertionTemplates
	prompts   []json.RawMessage
}

func isPromptfooConfig(x *record) bool {
	tests := oneOrMany(x.fields["tests"])
	if x.raw == nil || x.fields.has("action") || len(expectedFields(x.fields)) > 0 {
		return false
	}
	return x.fields.has("defaultTest", "scenarios", "redteam") || x.fields.has("providers", "targets") && x.fields.has("prompts", "tests") ||
		len(tests) > 0 && (x.fields.has("prompts") || objectOf(tests[0]) != nil || strings.HasPrefix(textOf(tests[0]), fileScheme))
}

func isPromptfooTest(x *record) bool {
	return x.raw != nil && x.fields.has("vars", "assert") && !x.fields.has("expect") ||
		slices.ContainsFunc(x.fields.names(), isExpectedColumn)
}

// unsupportedError reports valid promptfoo that cannot be scored here.
type unsupportedError struct{ error }

// skip counts an unsupported assertion or test and returns nil, if the user allows that. Otherwise it returns err.
func (r *reader) skip(what string, err error) error {
	switch {
	case !errors.As(err, new(unsupportedError)):
		return err
	case !r.SkipUnsupported:
		return errors.New(err.Error() + "; --skip-unsupported leaves it out")
	}
	r.set.Skipped[what]++
	return nil
}

// onlyKeys returns an error that names the keys of o that are not supported.
func onlyKeys(o object, what string, supported []string) error {
	others := slices.DeleteFunc(o.names(), func(name string) bool {
		return slices.Contains(supported, name) || strings.HasPrefix(name, "x-") || isNull(o[name])
	})
	if len(others) > 0 {
		return unsupportedError{fmt.Errorf("the promptfoo %s %s is not supported, and may change the verdict", what, strings.Join(others, ", "))}
	}
	return nil
}

// promptfooConfig adds the tests of a configuration.
func (r *reader) promptfooConfig(x *record) error {
	if err := onlyKeys(x.fields, "setting", configKeys); err != nil {
		return err
	}
	s := &suite{dir: x.dir, templates: objectOf(x.fields["assertionTemplates"])}
	defaults, err := r.files.load(x.dir, x.fields["defaultTest"])
	if err != nil {
		return err
	}
	if s.defaults = objectOf(defaults); s.defaults == nil && !isNull(defaults) {
		return errors.New("defaultTest is not a mapping")
	}
	if err := onlyKeys(s.defaults, "defaultTest setting", testKeys); err != nil {
		return err
	}
	if r.IgnorePrompts {
		r.used["ignore-prompts"] = x.fields.has("prompts")
	} else if s.prompts, err = r.readPrompts(x.dir, x.fields["prompts"]); err != nil {
		return fmt.Errorf("prompts: %w; --ignore-prompts sends only the variables", err)
	}
	if x.fields.has("providers", "targets") {
		r.note("providers: replaced by the agents")
	}
	if repeat := objectOf(x.fields["evaluateOptions"])["repeat"]; repeat != nil {
		r.note("evaluateOptions.repeat: replaced by --repeat")
	}
	return r.promptfooTests(x, s)
}

// promptfooTests adds the tests that a record lists, inline or as references.
func (r *reader) promptfooTests(x *record, s *suite) error {
	for i, raw := range oneOrMany(x.fields["tests"]) {
		source := fmt.Sprintf("%s, test %d", strings.TrimSuffix(x.source, ", top level"), i+1)
		var err error
		if reference, ok := stringOf(raw); ok {
			err = r.includeTests(x.dir, reference, s)
		} else if test := objectOf(raw); test != nil {
			err = r.promptfooTest(&record{source: source, dir: x.dir, fields: test, raw: raw}, s)
		} else {
			err = errors.New("want a mapping with vars and assert, or a file:// reference")
		}
		if err != nil {
			return at(source, err)
		}
	}
	return nil
}

func (r *reader) includeTests(dir, reference string, s *suite) error {
	paths, err := r.files.resolve(dir, reference)
	if err != nil {
		return err
	}
	if r.files.depth++; r.files.depth > maxIncludeDepth {
		return fmt.Errorf("%s: files include each other, or are nested more than %d deep", reference, maxIncludeDepth)
	}
	defer func() { r.files.depth-- }()
	for _, path := range paths {
		err := r.eachRecord(path, func(x *record) error {
			if len(x.fields) == 1 && x.raw != nil && x.fields.has("tests") {
				return r.promptfooTests(x, s)
			}
			return r.promptfooTest(x, s)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

var (
	// promptFile matches a prompt that is a file name.
	promptFile = regexp.MustCompile(`^(file://|exec:|\w+://|\S+\.(txt|md|j2|json|ya?ml|csv|jsonl|[cm]?[jt]s|py)(:\w+)?$)`)
	// promptSeparator divides a text file into several prompts.
	promptSeparator = regexp.MustCompile(`\s*\n---[ \t]*\n\s*`)
)

// readPrompts returns the templates of a configuration's prompts.
func (r *reader) readPrompts(dir string, prompts json.RawMessage) (list []json.RawMessage, err error) {
	for _, p := range oneOrMany(prompts) {
		if o := objectOf(p); o != nil {
			if err := onlyKeys(o, "prompt setting", []string{"id", "label", "raw"}); err != nil {
				return nil, err
			}
			if p = o["raw"]; p == nil {
				p = o["id"]
			}
		}
		reference, ok := stringOf(p)
		if !ok {
			return nil, errors.New("a prompt is neither text nor a file")
		} else if !promptFile.MatchString(reference) {
			list = append(list, p)
			continue
		}
		paths, err := r.files.resolve(dir, reference)
		if err != nil {
			return nil, err
		}
		for _, path := range paths {
			extension := filepath.Ext(path)
			content, err := loadFile(path)
			switch {
			case err != nil:
				return nil, err
			case extension == ".csv" || extension == ".jsonl":
				return nil, fmt.Errorf("prompts in %s files are not supported", extension)
			case extension != ".txt":
				list = append(list, content)
				continue
			}
			for _, part := range promptSeparator.Split(textOf(content), -1) {
				list = append(list, encode(part))
			}
		}
	}
	return list, nil
}

// test is a promptfoo test, merged with defaultTest.
type test struct {
	vars, options object
	asserts       []json.RawMessage
	threshold     *float64
}

// promptfooTest adds one case for each prompt and each combination of a test's variables.
func (r *reader) promptfooTest(x *record, s *suite) (err error) {
	defer func() { err = r.skip("tests", err) }()
	fields := x.fields
	if x.raw == nil || slices.ContainsFunc(fields.names(), isExpectedColumn) {
		if fields, err = testOfRow(fields); err != nil {
			return err
		}
	} else if !fields.has(testKeys...) && s.dir != "" { // a configuration may include plain records of variables
		fields = object{"vars": x.raw}
	}
	dir := x.dir
	if s.dir != "" {
		dir = s.dir
	}
	t, err := r.mergeTest(dir, s.defaults, fields)
	if err != nil {
		return err
	}
	var expanded []string
	for _, name := range t.vars.names() {
		if list, _ := listOf(t.vars[name]); len(list) > 0 && list[0][0] == '"' && string(t.options["disableVarExpansion"]) != "true" {
			expanded = append(expanded, name)
		}
	}
	return eachCombination(t.vars, expanded, func(vars object) error {
		c := Case{Source: x.source, threshold: t.threshold}
		if vars, err = r.resolveVars(dir, vars); err != nil {
			return err
		}
		if c.checks, err = r.assertions(dir, t.asserts, s.templates, vars); err != nil {
			return err
		}
		if t.threshold != nil && len(c.checks) < len(t.asserts) {
			return unsupportedError{errors.New("a threshold needs all assertions of its test")}
		}
		if len(c.checks) == 1 && len(c.checks[0].Values) == 1 && c.checks[0].Type == scoreExact && !c.checks[0].Not {
			c.Expect = c.checks[0].Values[0]
		}
		if c.Task.Input, err = r.inputOfVars(vars, &t, s); err != nil {
			return err
		}
		return r.addPrompts(c, s.prompts, &t, vars)
	})
}

// variableUse matches the start of a placeholder. Its group is the variable's name.
var variableUse = regexp.MustCompile(`\{\{-?\s*(\w+)`)

func usedVariables(templates ...any) map[string]bool {
	used := map[string]bool{}
	for _, m := range variableUse.FindAllSubmatch(encode(templates), -1) {
		used[string(m[1])] = true
	}
	return used
}

// inputOfVars returns the input of a test's task. It omits the variables that exist only for the assertions.
func (r *reader) inputOfVars(vars object, t *test, s *suite) (json.RawMessage, error) {
	if len(r.InputFields) > 0 {
		return r.inputOf(&record{fields: vars, raw: encode(vars)}, nil)
	}
	asserted, prompted := usedVariables(t.asserts, s.templates), usedVariables(s.prompts)
	sent := r.withhold(vars, func(name string) bool {
		return asserted[name] && !prompted[name] && (len(s.prompts) > 0 || isNamed(name, expectNames))
	})
	r.note("input: the vars %s", strings.Join(sent.names(), ", "))
	return encode(sent), nil
}

func (r *reader) mergeTest(dir string, defaults, own object) (t test, err error) {
	if err := onlyKeys(own, "test setting", testKeys); err != nil {
		return t, err
	}
	t.vars, t.options = object{}, object{}
	for _, from := range []object{defaults, own} {
		vars, err := r.files.load(dir, from["vars"])
		if err != nil {
			return t, err
		} else if objectOf(vars) == nil && !isNull(vars) {
			return t, errors.New("vars is neither a mapping nor a file:// reference to one")
		}
		if list := oneOrMany(objectOf(vars)["assert"]); len(list) > 0 && objectOf(list[0]).has("type", "$ref") {
			return t, errors.New("assert is inside vars, so it would not be checked; indent it like vars")
		}
		maps.Copy(t.vars, objectOf(vars))
		maps.Copy(t.options, objectOf(from["options"]))
		if string(t.options["disableDefaultAsserts"]) == "true" {
			t.asserts = nil
		}
		asserts, err := r.files.load(dir, from["assert"])
		if err != nil {
			return t, err
		}
		if t.asserts = append(t.asserts, oneOrMany(asserts)...); !isNull(from["threshold"]) {
			share, err := strconv.ParseFloat(textOf(from["threshold"]), 64)
			if err != nil || !(share > 0 && share <= 1) {
				return t, fmt.Errorf("the threshold %s is not above 0 and at most 1", from["threshold"])
			}
			t.threshold = &share
		}
	}
	return t, onlyKeys(t.options, "option", optionKeys)
}

// eachCombination calls fn for each way to replace the named lists with one of their elements.
func eachCombination(vars object, names []string, fn func(object) error) error {
	if len(names) == 0 {
		return fn(maps.Clone(vars))
	}
	list := vars[names[0]]
	defer func() { vars[names[0]] = list }()
	for _, v := range oneOrMany(list) {
		vars[names[0]] = v
		if err := eachCombination(vars, names[1:], fn); err != nil {
			return err
		}
	}
	return nil
}

// resolveVars loads the variables that refer to files, and substitutes variables in other variables. Text
// that is not such a template stays as it is.
func (r *reader) resolveVars(dir string, vars object) (_ object, err error) {
	for _, name := range vars.names() {
		if vars[name], err = r.files.load(dir, vars[name]); err != nil {
			return nil, fmt.Errorf("vars.%s: %w", name, err)
		}
	}
	out := maps.Clone(vars)
	for name, v := range vars {
		if s, ok := stringOf(v); ok && strings.Contains(s, "{{") {
			if s, err := render(s, vars, false); err == nil {
				out[name] = encode(s)
			}
			if err := r.files.charge(len(out[name]), nil); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// addPrompts adds a case once for each prompt, with the rendered prompt in the task's context.
func (r *reader) addPrompts(c Case, prompts []json.RawMessage, t *test, vars object) error {
	prefix, suffix := textOf(t.options["prefix"]), textOf(t.options["suffix"])
	if len(prompts) == 0 {
		if prefix+suffix != "" && !r.IgnorePrompts {
			return errors.New("the promptfoo options prefix and suffix need a configuration with prompts")
		}
		return r.add(c)
	}
	r.note("prompts: %d, rendered in context.prompt", len(prompts))
	for _, p := range prompts {
		if s, ok := stringOf(p); ok {
			p = encode(prefix + s + suffix)
		} else if prefix+suffix != "" {
			return errors.New("the promptfoo options prefix and suffix are supported only for text prompts")
		}
		rendered, err := renderValue(p, vars, true)
		if err != nil {
			return fmt.Errorf("prompts: %w; --ignore-prompts sends only the variables", err)
		}
		c.Task.Context = encode(object{"prompt": rendered})
		if err := r.add(c); err != nil {
			return err
		}
	}
	return nil
}
