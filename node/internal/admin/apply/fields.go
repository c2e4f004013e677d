package apply

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
)

// fields is a JSON object that keeps the order of its members.
type fields []field

type field struct {
	name  string
	value json.RawMessage
}

// fieldsOf returns the members of b, which must be valid JSON. It returns false if b is not an object.
func fieldsOf(b []byte) (all fields, ok bool) {
	d := json.NewDecoder(bytes.NewReader(b))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return nil, false
	}
	for d.More() {
		var f field
		t, err := d.Token()
		if f.name, ok = t.(string); err != nil || !ok || d.Decode(&f.value) != nil {
			return nil, false
		}
		all = append(all, f)
	}
	return all, true
}

// get returns a member's value, or nil.
func (all fields) get(name string) json.RawMessage {
	if i := slices.IndexFunc(all, func(f field) bool { return f.name == name }); i >= 0 {
		return all[i].value
	}
	return nil
}

// text returns a member's value if it is a string, and "" otherwise.
func (all fields) text(name string) (s string) {
	_ = json.Unmarshal(all.get(name), &s)
	return s
}

// only returns the members for which keep is true.
func (all fields) only(keep func(field) bool) fields {
	return slices.DeleteFunc(slices.Clone(all), func(f field) bool { return !keep(f) })
}

func (all fields) without(names ...string) fields {
	return all.only(func(f field) bool { return !slices.Contains(names, f.name) })
}

func (all fields) json() []byte {
	b := []byte{'{'}
	for i, f := range all {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(append(b, quote(f.name)...), ':'), f.value...)
	}
	return append(b, '}')
}

func quote(s string) json.RawMessage {
	b, _ := json.Marshal(s) // a string always has an encoding
	return b
}

// checkFields rejects what encoding/json would accept with a guess: a field that is repeated, null or spelled
// in another case. The slice known lists the valid fields, and path is the prefix for their names in errors.
func checkFields(all fields, known []text.Field, path string) error {
	for i, f := range all {
		at := slices.IndexFunc(known, func(k text.Field) bool { return k.Key == f.name })
		switch {
		case at < 0:
			var names []string
			for _, k := range known {
				names = append(names, k.Key)
			}
			return problem.InvalidObject.Errorf("unknown field %.80q", path+f.name).WithHint("valid fields: %s", strings.Join(names, ", "))
		case all[:i].get(f.name) != nil:
			return problem.InvalidObject.Errorf("field %s%s appears twice", path, f.name).WithHint("delete one of them")
		}
		if err := checkValue(f.value, known[at].Type, path+f.name); err != nil {
			return err
		}
	}
	return nil
}

func checkValue(b json.RawMessage, t reflect.Type, path string) error {
	if t == reflect.TypeFor[json.RawMessage]() {
		return nil
	}
	if string(b) == "null" {
		return problem.InvalidObject.Errorf("field %s has no value", path).WithHint("set it, or delete it to use the default")
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if members, ok := fieldsOf(b); ok && t.Kind() == reflect.Struct {
		return checkFields(members, text.Fields(t), path+".")
	}
	var items []json.RawMessage
	if t.Kind() == reflect.Slice && json.Unmarshal(b, &items) == nil {
		for _, item := range items {
			if err := checkValue(item, t.Elem(), path+"[]"); err != nil {
				return err
			}
		}
	}
	return nil
}
