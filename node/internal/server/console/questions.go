package console

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/steps"
)

// Limits of a generated form. A larger schema is answered as JSON.
const (
	maxInputs  = 32
	maxOptions = 200
	maxButtons = 4 // an answer with up to this many choices takes one click
)

// question is an open question with the form that answers it.
type question struct {
	api.OpenQuestion
	ID     string // of its element
	Denied string // why the caller may not answer
	Object bool   // the inputs are the members of an object
	Inputs []input
}

// input is one control of a form. Its name in the form is Encoding, a colon and Member, so that decodeAnswer needs no schema.
type input struct {
	Member, Label, Help string
	Encoding            string // text, number or json
	Control             string // line, area, number, select, buttons or code
	Required            bool
	Options             []option
	Min, Max, Step      string
	Value               string // the default, or what the user sent
}

type option struct{ Label, JSON string }

// schema is the part of a JSON Schema that shapes a form. The cluster checks the answer against all of it.
type schema struct {
	Type               any // a name or a list of names
	Title, Description string
	Enum               []json.RawMessage
	Default            json.RawMessage
	Minimum, Maximum   json.Number
	Properties         json.RawMessage
	Required           []string
}

// Question returns a question's form. If the request is a rejected answer to it, the form keeps the user's input.
func (v *visit) Question(q api.OpenQuestion) question {
	x := question{OpenQuestion: q, ID: fmt.Sprintf("ask-%s-%.6x", q.TaskID, sha256.Sum256([]byte(q.Name)))}
	if e := steps.MayAnswer(v.ctx, q.Name, q.To, v.who.Name); e != nil && (v.who.Proven() || q.To == "") { // without a token, the form asks for a name
		x.Denied = "Answering requires the role submitter or approver."
		if q.To != "" {
			x.Denied = "Only " + cut(q.To, 80) + " may answer."
		}
	}
	x.Inputs, x.Object = inputsOf(q.Schema)
	if form := v.r.PostForm; form.Get("question") == q.Name && v.r.PathValue("id") == q.TaskID {
		for i := range x.Inputs {
			x.Inputs[i].Value = form.Get(x.Inputs[i].Name())
		}
	}
	return x
}

// Name returns the input's name in the form.
func (i input) Name() string { return i.Encoding + ":" + i.Member }

// inputsOf returns the inputs for a schema, and whether they are the members of an object.
func inputsOf(raw json.RawMessage) (list []input, object bool) {
	if len(raw) == 0 {
		return []input{{Label: "Answer", Encoding: "text", Control: "area", Required: true}}, false
	}
	var s schema
	if json.Unmarshal(raw, &s) == nil && (s.Type == "object" || s.Type == nil) && s.Enum == nil {
		names, members := membersOf(s.Properties)
		complete := !slices.ContainsFunc(s.Required, func(name string) bool { return members[name] == nil })
		for i := 0; i < len(names) && len(names) <= maxInputs && complete; i++ {
			x := inputOf(members[names[i]], names[i])
			x.Member, x.Required = names[i], slices.Contains(s.Required, names[i])
			list = append(list, x)
		}
	}
	if len(list) > 0 {
		return list, true
	}
	x := inputOf(raw, "Answer")
	if x.Required = true; x.Control == "line" {
		x.Control = "area"
	} else if x.Control == "select" && len(x.Options) <= maxButtons {
		x.Control = "buttons"
	}
	return []input{x}, false
}

// membersOf returns the members of a JSON object, and their names in order.
func membersOf(object json.RawMessage) (names []string, members map[string]json.RawMessage) {
	d := json.NewDecoder(bytes.NewReader(object))
	if t, _ := d.Token(); t != json.Delim('{') {
		return nil, nil
	}
	for members = map[string]json.RawMessage{}; d.More(); {
		t, _ := d.Token()
		name, ok := t.(string)
		var value json.RawMessage
		if !ok || d.Decode(&value) != nil || members[name] != nil || strings.ContainsAny(name, "\r\n\x00") { // a browser would alter such a name
			return nil, nil
		}
		names, members[name] = append(names, name), value
	}
	return names, members
}

func inputOf(raw json.RawMessage, label string) input {
	var s schema
	if json.Unmarshal(raw, &s) != nil {
		s = schema{}
	}
	x := input{Label: cmp.Or(s.Title, label), Help: s.Description, Encoding: "json", Control: "select", Value: compact(s.Default)}
	if list, ok := s.Type.([]any); ok && len(list) == 2 && slices.Index(list, any("null")) >= 0 { // an optional value
		s.Type = list[1-slices.Index(list, any("null"))]
	}
	switch {
	case len(s.Enum) > 0 && len(s.Enum) <= maxOptions:
		for _, value := range s.Enum {
			x.Options = append(x.Options, option{cmp.Or(textOf(value), `""`), compact(value)})
		}
	case s.Type == "boolean":
		x.Options = []option{{"Yes", "true"}, {"No", "false"}}
	case s.Type == "string":
		x.Encoding, x.Control, x.Value = "text", "line", textOf(s.Default)
	case s.Type == "number" || s.Type == "integer":
		x.Encoding, x.Control, x.Step, x.Min, x.Max = "number", "number", "any", s.Minimum.String(), s.Maximum.String()
		if s.Type == "integer" && !strings.ContainsAny(x.Min, ".eE") { // a browser counts steps from the minimum
			x.Step = "1"
		}
	default:
		x.Control, x.Label, x.Help = "code", x.Label+", as JSON", cmp.Or(x.Help, "Schema: "+compact(raw))
	}
	return x
}

func compact(value json.RawMessage) string {
	var b bytes.Buffer
	if json.Compact(&b, value) != nil {
		return ""
	}
	return b.String()
}

// decodeAnswer returns the JSON value of a form with inputs. It omits the members whose inputs are empty.
func decodeAnswer(form url.Values) (json.RawMessage, error) {
	members := map[string]json.RawMessage{}
	for _, name := range slices.Sorted(maps.Keys(form)) {
		encoding, member, ok := strings.Cut(name, ":")
		if !ok || form.Get(name) == "" {
			continue
		}
		value, err := decodeInput(encoding, cmp.Or(member, "the answer"), form.Get(name))
		if err != nil {
			return nil, err
		}
		members[member] = value
	}
	if form.Get("object") != "" {
		return json.Marshal(members)
	}
	if members[""] == nil {
		return nil, problem.BadParameter.Errorf("the answer is empty").WithHint("fill in the field")
	}
	return members[""], nil
}

// decodeInput converts the text of a form's field to JSON.
func decodeInput(encoding, label, s string) (json.RawMessage, error) {
	if encoding == "text" {
		return json.Marshal(strings.ReplaceAll(s, "\r\n", "\n"))
	}
	fault := text.JSON([]byte(s))
	if fault == nil {
		return json.RawMessage(s), nil
	}
	if f, err := strconv.ParseFloat(s, 64); encoding == "number" && err == nil { // a browser accepts .5 and 007
		if b, err := json.Marshal(f); err == nil {
			return b, nil
		}
	}
	return nil, problem.BadParameter.Errorf("%s is not valid JSON: %v", cut(label, 80), fault).WithHint(`put text in double quotes, as in "yes"`)
}

// answer answers a question with the values of its form.
func (v *visit) answer() (*page, error) {
	value, err := decodeAnswer(v.r.PostForm)
	return v.send(api.SignalRequest{Name: v.r.PostForm.Get("question"), Value: value}, err)
}

// signal sends the signal in a form.
func (v *visit) signal() (*page, error) {
	form := v.r.PostForm
	value, err := decodeInput("json", "the value", cmp.Or(strings.TrimSpace(form.Get("value")), "null"))
	return v.send(api.SignalRequest{Name: form.Get("name"), Value: value}, err)
}

// send delivers a signal or an answer, unless its form was invalid. A rejection shows the task's page with the error.
func (v *visit) send(r api.SignalRequest, err error) (*page, error) {
	if err == nil {
		r.Key = v.formKey()
		_, err = steps.SignalOp.Call(v.signed(), v.table, ops.ID(v.r.PathValue("id"), r))
		v.forgetPages()
	}
	if err != nil {
		v.notice = problem.From(err)
		return v.task()
	}
	v.redirectBack(link("tasks/" + v.r.PathValue("id")))
	return nil, nil
}

// formKey returns an idempotency key that is the same if one caller posts one rendering of a form twice, as a double
// click does. The form needs a field that differs between renderings.
func (v *visit) formKey() string {
	return fmt.Sprintf("console:%.12x", sha256.Sum256([]byte(api.CallerOf(v.signed()).Name+"\x00"+v.r.PostForm.Encode())))
}

// redirectBack redirects to the page that had the form. If that page was itself the response to a rejected form,
// it has the form's URL, so the browser goes to the fallback.
func (v *visit) redirectBack(fallback string) {
	back := refererPath(v.r)
	if last := back[strings.LastIndexByte(back, '/')+1:]; last == "answer" || last == "signal" || actions[last].uses != "" {
		back = fallback
	}
	v.redirect(back)
}
