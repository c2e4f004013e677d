package text

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// An empty customer usually comes from an unset variable. Taking it for none would move the work out of that customer's
// list and budget. A decoded string cannot tell it from an omitted field, so the decoder checks the JSON.

const customerField = "customer"

// checkCustomers returns an error if the valid JSON b gives an optional customer field of the type t an empty string.
func checkCustomers(b []byte, t reflect.Type) *api.Error {
	if !mayHaveEmptyCustomer(b) {
		return nil
	}
	path := findEmptyCustomer(b, t)
	if path == "" {
		return nil
	}
	return api.Errorf(422, 5, "invalid_task", api.RetryNo, "%s must not be empty", strings.TrimPrefix(path, ".")).
		WithHint("pass the customer's ID, or omit customer")
}

// mayHaveEmptyCustomer spares nearly every request a second parse.
func mayHaveEmptyCustomer(b []byte) bool {
	const space = " \t\r\n"
	for {
		before, after, found := bytes.Cut(b, []byte(`""`))
		if !found {
			return false
		}
		before = bytes.TrimSuffix(bytes.TrimRight(before, space+":"), []byte(`"`))
		name := before[bytes.LastIndexByte(before, '"')+1:]
		if bytes.EqualFold(name, []byte(customerField)) || bytes.Contains(name, []byte(`\u`)) {
			return true
		}
		b = after
	}
}

// findEmptyCustomer returns the path of an empty customer, or "". It does not look into payloads.
func findEmptyCustomer(b []byte, t reflect.Type) string {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	var items []json.RawMessage
	if t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8 && json.Unmarshal(b, &items) == nil {
		for i, item := range items {
			if path := findEmptyCustomer(item, t.Elem()); path != "" {
				return fmt.Sprintf("[%d]%s", i, path)
			}
		}
	}
	var members map[string]json.RawMessage
	if t.Kind() != reflect.Struct || json.Unmarshal(b, &members) != nil {
		return ""
	}
	fields := Fields(t)
	for _, name := range slices.Sorted(maps.Keys(members)) {
		i := indexFold(fields, name)
		if i < 0 {
			continue
		}
		if fields[i].Key == customerField && fields[i].Optional && string(members[name]) == `""` {
			return "." + customerField
		}
		if path := findEmptyCustomer(members[name], fields[i].Type); path != "" {
			return "." + name + path
		}
	}
	return ""
}
