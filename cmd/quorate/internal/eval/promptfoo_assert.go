package eval

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// assertionChecks maps the supported promptfoo assertions to checks.
var assertionChecks = map[string]check{
	"equals":                  {Type: scoreExact},
	"contains":                {Type: scoreContains},
	"contains-any":            {Type: scoreContains},
	"contains-all":            {Type: scoreContains, All: true},
	"icontains":               {Type: scoreContains, IgnoreCase: true},
	"icontains-any":           {Type: scoreContains, IgnoreCase: true},
	"icontains-all":           {Type: scoreContains, IgnoreCase: true, All: true},
	"starts-with":             {Type: scoreStartsWith},
	"regex":                   {Type: scoreRegex},
	"is-json":                 {Type: scoreIsJSON},
	"contains-json":           {Type: scoreContainsJSON},
	"llm-rubric":              {Type: scoreJudge},
	"model-graded-closedqa":   {Type: scoreJudge},
	"factuality":              {Type: scoreJudge, Rubric: factualityRubric},
	"model-graded-factuality": {Type: scoreJudge, Rubric: factualityRubric},
}

const factualityRubric = "The result does not contradict the facts in the expected value."

// assertionKeys lists the keys of an assertion that are read or cannot change its verdict. The key
// provider selects the model that grades, which --judge replaces.
var assertionKeys = strings.Fields("type value weight metric provider description")

// assertions converts the assertions of a test.
func (r *reader) assertions(dir string, asserts []json.RawMessage, templates, vars object) (checks []check, err error) {
	var unsupported []string
	weight := float64(len(r.flagChecks()))
	for _, raw := range asserts {
		a := objectOf(raw)
		if reference, ok := stringOf(a["$ref"]); ok {
			if a = objectOf(templates[strings.TrimPrefix(reference, "#/assertionTemplates/")]); a == nil {
				return nil, fmt.Errorf("$ref %s is not one of the assertionTemplates", reference)
			}
		}
		name, _ := stringOf(a["type"])
		if name == "" {
			return nil, errors.New("an assertion has no type")
		}
		k, ok := assertionChecks[strings.TrimPrefix(name, "not-")]
		if !ok && r.SkipUnsupported {
			r.set.Skipped[name]++
			continue
		} else if !ok {
			unsupported = append(unsupported, name)
			continue
		}
		if err := r.fillCheck(&k, name, dir, a, vars); err != nil {
			if err := r.skip(name, err); err != nil {
				return nil, fmt.Errorf("assertion %s: %w", name, err)
			}
			continue
		}
		checks, weight = append(checks, k), weight+k.Weight
	}
	switch {
	case len(unsupported) > 0:
		return nil, fmt.Errorf("the promptfoo assertion %s is not supported; use %s, or --skip-unsupported",
			strings.Join(unsupported, ", "), strings.Join(slices.Sorted(maps.Keys(assertionChecks)), ", "))
	case weight == 0:
		return nil, unsupportedError{errors.New("the test has no assertion, so every result would pass; add one, or use --expression, --schema or --rubric")}
	}
	return checks, nil
}

// fillCheck sets the values of the check for an assertion of the given type.
func (r *reader) fillCheck(k *check, name, dir string, a, vars object) error {
	if err := onlyKeys(a, "option", assertionKeys); err != nil {
		return err
	}
	if k.Not, k.Weight = strings.HasPrefix(name, "not-"), 1; !isNull(a["weight"]) {
		var err error
		if k.Weight, err = strconv.ParseFloat(textOf(a["weight"]), 64); err != nil || !(k.Weight >= 0 && k.Weight <= maxWeight) {
			return fmt.Errorf("the weight %s is not a number from 0 to %d", a["weight"], maxWeight)
		}
	}
	v, err := r.files.load(dir, a["value"])
	if err != nil {
		return err
	}
	if objectOf(v) == nil { // promptfoo leaves schemas and other objects as they are
		if v, err = renderValue(v, vars, false); err != nil {
			return err
		}
	}
	_, isList := listOf(v)
	switch k.Values = []json.RawMessage{v}; {
	case (k.Type == scoreIsJSON || k.Type == scoreContainsJSON) && (isNull(v) || textOf(v) == ""):
		k.Values[0] = json.RawMessage("true")
	case isNull(v):
		return errors.New("value is missing")
	case k.Type == scoreJudge && r.Judge == "":
		return errors.New("it needs a judge; name the capability of a judge agent with --judge ACTION:TARGET")
	case k.Type == scoreJudge && k.Rubric == "":
		k.Rubric, k.Values = textOf(v), nil
	case strings.HasSuffix(name, "-any") || strings.HasSuffix(name, "-all"):
		k.Values, err = valueList(v)
	case isList && k.Type != scoreExact:
		return errors.New("value is a list; want one value")
	}
	return err
}

const maxWeight = 1_000_000

// valueList returns the elements of a list, or of text with commas between them.
func valueList(v json.RawMessage) (list []json.RawMessage, err error) {
	if list, ok := listOf(v); ok {
		return list, nil
	}
	cells, err := (&table{rest: strings.ReplaceAll(textOf(v), "\n", " "), delimiter: ',', line: 1}).row()
	for _, cell := range cells {
		list = append(list, encode(cell))
	}
	return list, err
}

func isExpectedColumn(name string) bool {
	return strings.HasPrefix(strings.ToLower(name), "__expected")
}

// assertionCell matches a cell that names a promptfoo assertion, supported or not. Other text is an
// expected value, even if it contains a colon. The groups are the type, threshold and value.
var assertionCell = regexp.MustCompile(`(?s)^((?:not-)?(?:` +
	`(?:i?contains|is|context|model-graded|rouge|trace|tool-call|perplexity|conversation|answer|search|skill|agent|max|select)-[a-z0-9-]+|` +
	`equals|i?contains|starts-with|regex|llm-rubric|factuality|grade|fn|eval|javascript|python|ruby|webhook|similar|levenshtein|latency|cost|perplexity|` +
	`bleu|gleu|meteor|classifier|moderation|guardrails|g-eval|pi|human|finish-reason|word-count|trajectory|assert-set` +
	`))(?:\(([\d.]+)\))?(?::(.*))?$`)

// testOfRow converts a row with __expected columns to a test.
func testOfRow(row object) (object, error) {
	test, vars, options := object{}, object{}, object{}
	var asserts []object
	for _, name := range row.names() {
		cell := textOf(row[name])
		switch {
		case !strings.HasPrefix(name, "__"):
			vars[name] = row[name]
		case strings.TrimSpace(cell) == "" || name == "__description" || name == "__metric" || strings.HasPrefix(name, "__metadata"):
		case isExpectedColumn(name):
			asserts = append(asserts, assertionOfCell(strings.TrimSpace(cell)))
		case name == "__prefix" || name == "__suffix":
			options[name[2:]] = row[name]
		case name == "__threshold":
			test["threshold"] = row[name]
		default:
			return nil, fmt.Errorf("the promptfoo column %s is not supported, and may change the verdict", name)
		}
	}
	test["vars"], test["options"], test["assert"] = encode(vars), encode(options), encode(asserts)
	return test, nil
}

func assertionOfCell(cell string) object {
	m := assertionCell.FindStringSubmatch(cell)
	if m == nil {
		return object{"type": encode("equals"), "value": encode(cell)}
	}
	a := object{"type": encode(m[1])}
	if m[1] == "grade" {
		a["type"] = encode("llm-rubric")
	}
	if m[2] != "" {
		a["threshold"] = encode(m[2])
	}
	if value := strings.TrimSpace(m[3]); value != "" {
		a["value"] = encode(value)
	}
	return a
}
