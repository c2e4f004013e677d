package mcpwire

import (
	"bytes"
	"encoding/json"
	"testing"
)

func isDrop(tool string) bool { return tool == "drop" }

var filteredLists = map[string]string{
	`{"id":9007199254740993,"result":{"tools":[{"name":"dr\u006fp"}],"cacheScope":"public"}}`: `{"id":9007199254740993,"result":{"cacheScope":"private","tools":[]}}`,
	"{\"result\":{\"tools\":[{\"name\":\"drop\"},7,{\"z\":1,\n\"name\":\"a\"}]}}":             `{"result":{"tools":[7,{"z":1,"name":"a"}]}}`,
	`{"result": {"tools":[{"name":"a"}]}}`:                                                    `{"result": {"tools":[{"name":"a"}]}}`,
	`{"result":{"tools":[{"name":"drop"}`:                                                     `{"result":{"tools":[{"name":"drop"}`,
}

func TestHideTools(t *testing.T) {
	for list, want := range filteredLists {
		if got, changed := HideTools([]byte(list), isDrop); string(got) != want || changed != (list != want) {
			t.Errorf("%s: got %s and changed = %t, want %s", list, got, changed, want)
		}
	}
}

func FuzzHideTools(f *testing.F) {
	for list := range filteredLists {
		f.Add([]byte(list))
	}
	f.Fuzz(func(t *testing.T, list []byte) {
		got, changed := HideTools(list, isDrop)
		isLine := json.Valid(got) && !bytes.ContainsAny(got, "\r\n")
		if _, again := HideTools(got, isDrop); again || changed && !isLine {
			t.Errorf("got %q, want one line of JSON without the tool", got)
		}
	})
}
