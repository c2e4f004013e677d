package eval

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// MaxCases is the maximum number of cases in a set.
const MaxCases = 10_000

// Gates gives access to the evaluators of quality gates, so that cases and gates are decided alike.
type Gates struct {
	// Compile compiles a schema or an expression. The function that it returns gives the reason why a
	// result fails, or "".
	Compile func(api.Gate) (func(input, result, expected json.RawMessage) string, error)
	// ReadVerdict reads a judge's reply. ok is false if the reply is not a verdict.
	ReadVerdict func(reply []byte) (passed bool, reason string, ok bool)
}

// Options selects the fields and scorers of cases. Each field is the flag of the same name.
type Options struct {
	InputFields     []string // PATH or NAME=PATH
	ExpectField     string
	ResultField     string
	Scorer          string
	Tolerance       string
	IgnoreCase      bool
	Schema          json.RawMessage
	Expression      string
	Judge           string // ACTION:TARGET
	Rubric          string
	IgnorePrompts   bool
	SkipUnsupported bool
	First           int // 0: all cases

	Stdin io.Reader // the file "-"
	Gates Gates
}

// Set is a list of cases with compiled scorers.
type Set struct {
	Cases []Case
	// Notes says how the file was understood, such as the fields that were chosen.
	Notes []string
	// Warnings lists guesses that the user should check, such as that of a file's encoding.
	Warnings []string
	// Skipped counts the promptfoo assertions that were left out, by type, and the whole tests as "tests".
	Skipped map[string]int
	// RejectEchoes makes a result that repeats the input wrong without asking a judge, who might accept it.
	RejectEchoes bool

	judge, resultField string
	gates              Gates
}

// Case is a task with the conditions for a correct result.
type Case struct {
	Source string // file and line
	Task   api.TaskSpec
	Expect json.RawMessage // the expected value, if the case has one

	checks    []check
	threshold *float64 // weighted share of checks that must pass; nil: all of them
}

// Digest identifies the tasks and the scoring of a set. It does not depend on the name, encoding or
// layout of the file, or on the capability that runs the judge.
func (s *Set) Digest() string {
	h := sha256.New()
	for i := range s.Cases {
		c := &s.Cases[i]
		sum := text.Digest(encode([]any{c.Task, c.Expect, c.checks, c.threshold, s.resultField}))
		h.Write(sum[:])
	}
	return fmt.Sprintf("sha256:%x", h.Sum(nil))
}

// reader builds a Set.
type reader struct {
	Options
	set      Set
	compiled map[string]matcher // by check, because many cases share one
	used     map[string]bool    // the flags that took effect
	withheld object             // fields that are not sent
	files    includes
}

// errEnough ends the reading once Options.First cases have been read.
var errEnough = errors.New("enough cases")

// Read reads and validates a file of cases.
func Read(path string, o Options) (*Set, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	r := &reader{Options: o, compiled: map[string]matcher{}, used: map[string]bool{}, withheld: object{}}
	r.set = Set{Skipped: map[string]int{}, judge: o.Judge, resultField: o.ResultField, gates: o.Gates}
	count := 0
	err := r.eachRecord(path, func(x *record) error {
		count++
		return r.convert(x, count)
	})
	switch {
	case err != nil && !errors.Is(err, errEnough):
		return nil, err
	case len(r.set.Cases) == 0 && len(r.set.Skipped) > 0:
		return nil, fmt.Errorf("%s has no test that can be scored; skipped: %s", path, encode(r.set.Skipped))
	case len(r.set.Cases) == 0:
		return nil, fmt.Errorf("%s has no tasks", path)
	}
	if len(r.withheld) > 0 {
		r.set.Notes = append(r.set.Notes, fmt.Sprintf("not sent: %.500s (choose with --input-field)", strings.Join(r.withheld.names(), ", ")))
	}
	if len(r.set.Skipped) > 0 {
		r.warn("skipped as unsupported: %s", encode(r.set.Skipped))
	}
	return &r.set, r.unusedFlag()
}

func (o *Options) validate() error {
	if o.Judge != "" {
		if _, _, err := api.SplitCapability(o.Judge); err != nil {
			return fmt.Errorf("--judge: %w", err)
		}
	}
	if _, err := parseTolerance(o.Tolerance); err != nil {
		return fmt.Errorf("--tolerance: %w", err)
	}
	switch {
	case o.Scorer != "" && !slices.Contains(scorers, o.Scorer):
		return unknownScorer(o.Scorer)
	case o.First < 0:
		return errors.New("--first must not be negative")
	case o.Rubric != "" && o.Judge == "":
		return errors.New("--rubric needs --judge ACTION:TARGET")
	}
	return nil
}

// unusedFlag returns an error for a flag that affected no case. It only warns about the flags that a
// folder of promptfoo files needs for some of them.
func (r *reader) unusedFlag() error {
	for _, f := range []struct {
		name, appliesTo string
		set             bool
	}{
		{"tolerance", "the numeric scorer", r.Tolerance != ""},
		{"ignore-case", "the scorers exact, prefix, contains and regex, but not to promptfoo assertions", r.IgnoreCase},
		{"scorer", "cases with an expected value and no scorer of their own; add --expect-field", r.Scorer != ""},
		{"judge", "the judge scorer and to rubric assertions; add --rubric", r.Judge != ""},
		{"ignore-prompts", "a promptfoo configuration with prompts", r.IgnorePrompts},
	} {
		switch {
		case !f.set || r.used[f.name]:
		case f.name == "judge" || f.name == "ignore-prompts":
			r.warn("--%s has no effect on these cases", f.name)
		default:
			return fmt.Errorf("--%s has no effect on these cases: it applies to %s", f.name, f.appliesTo)
		}
	}
	return nil
}

// convert adds the cases of the number-th record.
func (r *reader) convert(x *record, number int) error {
	var err error
	mapped := r.ExpectField != "" || len(r.InputFields) > 0
	switch useAssertions := !mapped || r.ExpectField == "" && len(r.flagChecks()) == 0 && len(expectedFields(x.fields)) == 0; {
	case useAssertions && isPromptfooConfig(x):
		err = r.promptfooConfig(x)
	case useAssertions && isPromptfooTest(x):
		err = r.promptfooTest(x, &suite{})
	default:
		if list := r.wrappedRecords(x); number == 1 && list != nil {
			return r.convertAll(list)
		}
		if err = r.plainCase(x, mapped); err != nil && !errors.Is(err, errEnough) {
			err = fmt.Errorf("task %d: %w", len(r.set.Cases)+1, err)
		}
	}
	return at(x.source, err)
}

func (r *reader) convertAll(list []*record) error {
	for _, x := range list {
		if err := r.convert(x, 0); err != nil {
			return err
		}
	}
	return nil
}

// locatedError is an error that names its place in a file.
type locatedError struct{ error }

// at adds a place to an error that has none.
func at(source string, err error) error {
	if err == nil || errors.Is(err, errEnough) || errors.As(err, new(locatedError)) {
		return err
	}
	return locatedError{fmt.Errorf("%s: %w", source, err)}
}

// add appends a case, with the checks that the flags add to every case.
func (r *reader) add(c Case) error {
	extra := r.flagChecks()
	if c.threshold != nil && len(extra) > 0 {
		return errors.New("a test with a threshold cannot be combined with --schema, --expression or --rubric")
	}
	c.checks = slices.Concat(c.checks, extra)
	for i := range c.checks {
		if err := r.compile(&c.checks[i]); err != nil {
			return err
		}
	}
	if len(r.set.Cases) == MaxCases {
		return fmt.Errorf("there are more than %d cases; select some with --first", MaxCases)
	}
	if err := r.files.charge(len(c.Task.Context)+len(c.Task.Input), c.checks); err != nil {
		return err
	}
	if r.set.Cases = append(r.set.Cases, c); len(r.set.Cases) == r.First {
		return errEnough
	}
	return nil
}

// flagChecks returns the checks that need no expected value.
func (r *reader) flagChecks() (list []check) {
	if len(r.Schema) > 0 {
		list = append(list, check{Type: scoreSchema, Values: []json.RawMessage{r.Schema}, Weight: 1})
	}
	if r.Expression != "" {
		list = append(list, check{Type: scoreCEL, Values: []json.RawMessage{encode(r.Expression)}, Weight: 1})
	}
	if r.Rubric != "" {
		list = append(list, check{Type: scoreJudge, Rubric: r.Rubric, Weight: 1})
	}
	return list
}

// maxNotes limits the notes of a file whose records differ in their fields.
const maxNotes = 8

func (r *reader) note(format string, args ...any) {
	if s := fmt.Sprintf(format, args...); len(r.set.Notes) < maxNotes && !slices.Contains(r.set.Notes, s) {
		r.set.Notes = append(r.set.Notes, s)
	}
}

func (r *reader) warn(format string, args ...any) {
	if s := fmt.Sprintf(format, args...); !slices.Contains(r.set.Warnings, s) {
		r.set.Warnings = append(r.set.Warnings, s)
	}
}

// encode returns v as JSON without escaping HTML. v must have no value that JSON cannot represent.
func encode(v any) json.RawMessage {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(err)
	}
	return json.RawMessage(strings.TrimSuffix(b.String(), "\n"))
}
