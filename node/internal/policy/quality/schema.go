//go:build !quorate_slim

package quality

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// schema is a compiled JSON Schema. It holds the step counters, so it validates one result at a
// time.
type schema struct {
	mu     sync.Mutex
	of     *jsonschema.Schema
	ticks  int // work of the current validation
	errors int // potential errors of the current validation
	key    []byte

	instructions  int  // of all patterns
	tracksMembers bool // it has unevaluatedProperties or unevaluatedItems
}

// noExternalLoader is a schema loader that rejects all external references.
type noExternalLoader struct{}

func (noExternalLoader) Load(url string) (any, error) {
	return nil, fmt.Errorf("external reference %.200s is not allowed: move its content into $defs", url)
}

// schemaName is the URL that identifies the schema in validator errors.
const schemaName = "gate:///schema"

func compileSchema(raw []byte) (*schema, error) {
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(raw))
	if err != nil {
		return nil, err
	}
	s := &schema{}
	c := jsonschema.NewCompiler()
	c.DefaultDraft(jsonschema.Draft2020)
	c.UseLoader(noExternalLoader{})
	c.UseRegexpEngine(s.compilePattern)
	var all []*jsonschema.Schema
	c.RegisterVocabulary(&jsonschema.Vocabulary{URL: "quorate:steps", Compile: func(c *jsonschema.CompilerContext, _ map[string]any) (jsonschema.SchemaExt, error) {
		sub := c.Enqueue(nil) // the subschema that is being compiled
		all, s.tracksMembers = append(all, sub), s.tracksMembers || sub.UnevaluatedProperties != nil || sub.UnevaluatedItems != nil
		return nil, nil
	}})
	c.AssertVocabs()
	if err := c.AddResource(schemaName, doc); err != nil {
		return nil, err
	}
	if s.of, err = c.Compile(schemaName); err != nil {
		return nil, errors.New(plain(err))
	}
	for _, sub := range all {
		s.meter(sub)
		s.takeKeywords(sub)
	}
	return s, nil
}

// plain formats a validator error as one line.
func plain(err error) string {
	_, causes, found := strings.Cut(err.Error(), "\n")
	if !found {
		causes = err.Error()
	}
	lines := strings.Split(causes, "\n")
	for i, l := range lines {
		lines[i] = strings.TrimPrefix(strings.TrimSpace(l), "- ")
	}
	return strings.ReplaceAll(strings.Join(lines, "; "), schemaName, "schema")
}

// validate returns the reasons why a result violates the schema, or "" if it is valid.
func (s *schema) validate(result any) (wrong string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() {
		s.key = nil
		if e := recover(); e == errTooManySteps {
			wrong = errTooManySteps.Error()
		} else if e != nil {
			panic(e)
		}
	}()
	if pathUnits(result, 0) > maxErrors {
		return errTooManySteps.Error()
	}
	s.ticks, s.errors = 0, 0
	if err := s.of.Validate(result); err != nil {
		if e := new(jsonschema.ValidationError); errors.As(err, &e) && prune(e, maxCauses) < 0 {
			return plain(e) + "; and more"
		}
		return plain(err)
	}
	return ""
}
