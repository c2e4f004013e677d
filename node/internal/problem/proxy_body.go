package problem

import "github.com/quorate/quorate/node/api"

// ProxyBody returns the body of an error of the credential proxy: e, with the members in which the SDKs of
// model providers and GitHub look for the reason.
func ProxyBody(e *api.Error) any {
	return struct {
		*api.Error
		Message string            `json:"message"`
		Nested  map[string]string `json:"error"`
	}{e, e.Error(), map[string]string{"message": e.Error(), "type": e.Code, "code": e.Code}}
}
