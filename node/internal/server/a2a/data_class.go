package a2a

import (
	"encoding/json"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

const classKey = "data_classification"

// dataClass returns the data class in the first metadata object that has one. Metadata may have any keys, but
// another spelling of the class is rejected, because the task would silently get its fleet's default.
func dataClass(metadata ...json.RawMessage) (string, *api.Error) {
	for _, b := range metadata {
		var fields map[string]json.RawMessage
		_ = json.Unmarshal(b, &fields) // metadataString reports malformed metadata
		for key, value := range fields {
			if key != classKey && namesClass(key) || key == "compliance" && namesClass(string(value)) {
				return "", problem.BadMessage.Errorf("metadata has the unknown field %.64q; give the data class as metadata.%s", key, classKey)
			}
		}
	}
	return metadataString(classKey, metadata...)
}

var separators = strings.NewReplacer("_", "", "-", "", " ", "")

func namesClass(s string) bool {
	return strings.Contains(separators.Replace(strings.ToLower(s)), "dataclass")
}
