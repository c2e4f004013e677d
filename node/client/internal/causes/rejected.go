package causes

import (
	"encoding/json"
	"net/http"
)

// modelErrorBody is the error object of a model API, or a body that contains one.
type modelErrorBody struct {
	Type, Code string
	Error      *modelErrorBody
}

// isRejected reports whether the response that err describes says that the request is too large or invalid.
func isRejected(status int, err error) bool {
	if status != http.StatusBadRequest {
		return status == http.StatusRequestEntityTooLarge
	}
	_, v := structOf(err)
	raw, _ := field[string](v, "Body")
	if model, ok := err.(interface{ RawJSON() string }); ok {
		raw = model.RawJSON()
	}
	var body modelErrorBody
	if json.Unmarshal([]byte(raw), &body) != nil {
		return false
	}
	if body.Error != nil {
		body = *body.Error
	}
	if body.Code == "" { // Anthropic has no codes
		return body.Type == "invalid_request_error"
	}
	return body.Code == "context_length_exceeded" || body.Code == "string_above_max_length"
}
