package quality

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// maxSteps bounds the work of one schema on one result: so many schemas applied to so many
// values. A few lines that refer to one another may ask for more than a lifetime's; this takes
// some 0.2 s.
const maxSteps = 1 << 20

// schema is a compiled JSON Schema. It counts its own steps, so it judges one result at a time.
type schema struct {
	mu     sync.Mutex
	of     *jsonschema.Schema
	steps  int
	errors int // see step
}

var errTooMuch = fmt.Errorf("the schema takes more than %d steps with this result", maxSteps)

// nothing loads no schema from elsewhere.
type nothing struct{}

func (nothing) Load(url string) (any, error) {
	return nil, fmt.Errorf("%.200s is outside the schema, and is never fetched: put what it refers to below $defs", url)
}

// schemaName is under what name errors know a schema.
const schemaName = "gate:///schema"

func compileSchema(raw []byte) (*schema, error) {
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(raw))
	if err != nil {
		return nil, err
	}
	s := &schema{}
	c := jsonschema.NewCompiler()
	c.DefaultDraft(jsonschema.Draft2020)
	c.UseLoader(nothing{})
	c.RegisterVocabulary(&jsonschema.Vocabulary{URL: "quorate:steps", Compile: s.newStep})
	c.AssertVocabs()
	if err := c.AddResource(schemaName, doc); err != nil {
		return nil, err
	}
	if s.of, err = c.Compile(schemaName); err != nil {
		return nil, errors.New(plain(err))
	}
	return s, nil
}

// plain is an error of a schema in one line.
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

// fits says what is wrong with a result; empty: nothing.
func (s *schema) fits(result any) (wrong string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() {
		if e := recover(); e == errTooMuch {
			wrong = errTooMuch.Error()
		} else if e != nil {
			panic(e)
		}
	}()
	if pathUnits(result, 0) > maxErrors {
		return errTooMuch.Error()
	}
	s.steps, s.errors = 0, 0
	if err := s.of.Validate(result); err != nil {
		if e := new(jsonschema.ValidationError); errors.As(err, &e) && prune(e, maxCauses) < 0 {
			return plain(e) + "; and more"
		}
		return plain(err)
	}
	return ""
}
