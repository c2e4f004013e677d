package metering

// A quote needs only a request's likely model. A restriction needs every model that the origin might use, so this
// file reads a request more strictly: each repeated key, each spelling of the key, and fallbacks all count.

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/internal/pattern"
)

var errUnknownModel = errors.New("the model of this call cannot be determined")

// modelUse says how a call relates to a model.
type modelUse uint8

const (
	hidesModel modelUse = iota // its content may reach a model that it does not name
	namesModel
	needsNoModel // it reads, deletes or cancels an object
)

// modelUseOf classifies a call. Its price plays no part, because a free call also sends data.
func (m *Meter) modelUseOf(method string, path []string) modelUse {
	last := ""
	for _, segment := range path {
		last = cmp.Or(segment, last)
	}
	unbilled := m.endpoint == free || m.stores
	cancels := method == "POST" && (last == "cancel" || strings.HasSuffix(last, ":cancel"))
	switch {
	case unbilled && (cancels || slices.Contains([]string{"GET", "HEAD", "DELETE"}, method)):
		return needsNoModel
	case method != "POST" || m.endpoint == unknown:
		return hidesModel
	case last == "files" || last == "create" || last == "copy": // Ollama can give any model an allowed name
		return hidesModel
	}
	return namesModel
}

// NamesModel reports whether [Meter.CheckModels] reads the request body.
func (m *Meter) NamesModel() bool { return m.use == namesModel }

// IsVersionOf reports whether name is a model, or one of its dated versions.
func IsVersionOf(name, model string) bool { return name == model || undated(name) == model }

// CheckModels returns an error unless a call needs no model, or names only models that match one of the patterns.
// body is the decoded request, and may be nil unless [Meter.NamesModel] is true.
func (m *Meter) CheckModels(patterns []string, inQuery []string, body io.Reader, contentType string) error {
	switch m.use {
	case needsNoModel:
		return nil
	case hidesModel:
		return errUnknownModel
	}
	c := &modelCheck{patterns: patterns, batch: m.endpoint == batch}
	if m.pathModel != "" {
		c.check(m.pathModel, true)
	}
	for _, name := range inQuery {
		c.check(name, false)
	}
	var err error
	if m.endpoint == media && strings.HasPrefix(contentType, "multipart/") {
		err = c.readForm(body, contentType)
	} else {
		_, err = io.Copy(c, body)
		c.named = c.named && c.depth == 0 && c.values == 1
	}
	if c.refusal == nil && (err != nil || !c.named) {
		return errUnknownModel
	}
	return c.refusal
}

// modelCheck compares the models of a request with patterns. It implements visitor.
type modelCheck struct {
	scanner
	patterns []string
	batch    bool
	values   int  // at the top level
	named    bool // the request does not leave its main model to the origin
	refusal  error
}

func (c *modelCheck) check(name string, main bool) {
	c.named = c.named || main
	bare := strings.TrimPrefix(name, "models/")
	matches := func(p string) bool {
		return pattern.Match(p, name) || pattern.Match(p, bare) || pattern.Match(p, undated(bare))
	}
	switch {
	case name == "" || len(name) > maxModelBytes || strings.Contains(name, ","): // a gateway may read it as a list
		c.refusal = errUnknownModel
	case !slices.ContainsFunc(c.patterns, matches):
		c.refusal = fmt.Errorf("the call names model %q", name)
	}
}

func (c *modelCheck) readForm(body io.Reader, contentType string) error {
	_, params, _ := mime.ParseMediaType(contentType) // without a boundary, the first part fails
	for form := multipart.NewReader(body, params["boundary"]); ; {
		part, err := form.NextRawPart()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if strings.EqualFold(part.FormName(), "model") {
			name, _ := io.ReadAll(io.LimitReader(part, maxModelBytes+1)) // the next part repeats an error
			c.check(string(name), part.FormName() == "model")
		}
	}
}

func (c *modelCheck) Write(b []byte) (int, error) {
	c.write(b, c)
	return len(b), nil
}

func (c *modelCheck) open(s *scanner, _ bool) {
	if s.depth == 0 {
		c.values++
	}
}

func (*modelCheck) close(*scanner) {}

func (c *modelCheck) value(s *scanner) {
	base := 1 // depth of the prompt's object
	if s.keyAt(2).is("requests") && s.keyAt(4).is("params") {
		base = 4
	}
	parent := strings.ToLower(string(s.keyAt(base + 1).text()))
	isModel := strings.EqualFold(string(s.key.text()), "model")
	inList := parent == "models" || strings.HasSuffix(parent, "fallbacks")
	inItem := s.depth == base+2 && (parent == "tools" || parent == "requests")
	inCount := s.depth == base+1 && strings.ReplaceAll(parent, "_", "") == "generatecontentrequest"
	switch {
	case s.depth == 1 && s.key.is("input_file_id"):
		c.refusal = errUnknownModel
	case isModel && s.depth == base:
		c.check(string(s.token.text()), s.key.is("model") && c.batch == (base > 1))
	case isModel && (inList || inItem), isModel && inCount, inList && s.key.size == 0:
		c.check(string(s.token.text()), false)
	}
}
