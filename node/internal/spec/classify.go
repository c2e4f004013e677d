package spec

import (
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Classify sets compliance.data_classification, for protocols that carry the class in a field of its
// own. It does nothing if class is empty, and fails if the task already has another class.
func Classify(t *api.TaskSpec, class string) (err error) {
	if class == "" {
		return nil
	}
	var fields map[string]any
	if len(t.Compliance) > 0 && json.Unmarshal(t.Compliance, &fields) != nil {
		return problem.Invalid("compliance must be an object")
	}
	if fields == nil {
		fields = map[string]any{}
	}
	if has, ok := fields["data_classification"]; ok && has != any(class) {
		return problem.Invalid(fmt.Sprintf("data_classification %.80q differs from compliance.data_classification; set only one", class))
	}
	fields["data_classification"] = class
	t.Compliance, err = json.Marshal(fields)
	return err
}
