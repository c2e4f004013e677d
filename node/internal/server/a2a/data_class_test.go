package a2a

import (
	"encoding/json"
	"testing"
)

func TestMisspeltDataClass(t *testing.T) {
	for _, metadata := range []string{`{"dataClassification":"personal"}`, `{"data-class":"personal"}`, `{"compliance":{"data_classification":"personal"}}`} {
		if class, e := dataClass(nil, json.RawMessage(metadata)); e == nil {
			t.Errorf("%s has the class %q", metadata, class)
		}
	}
	if class, e := dataClass(json.RawMessage(`{"class":"a","data_classification":"personal"}`)); e != nil || class != "personal" {
		t.Errorf("%q, %v", class, e)
	}
}
